<!-- What the replicas of a service or a project print, as it comes: searched on the hosts, paused, of some replicas only.
     The address holds the question. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import Fault from '../components/Fault.svelte';
  import LogLines from '../components/LogLines.svelte';
  import Notice from '../components/Notice.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import PastLogs from '../components/PastLogs.svelte';
  import PartsNav from '../components/PartsNav.svelte';
  import Prose from '../components/Prose.svelte';
  import { api } from '../lib/api';
  import { clock } from '../lib/clock.svelte';
  import { KEPT, LogFollower } from '../lib/log-follow.svelte';
  import { logsHref, projectHref, router, serviceHref } from '../lib/router.svelte';
  import { servicePath, services } from '../lib/services';
  import { curl, shellQuote } from '../lib/shell';
  import { count, number, oneLine, visible } from '../lib/text';
  import { absolute, span } from '../lib/time';
  import { Watched } from '../lib/watched.svelte';

  const query = $derived(new URLSearchParams(router.search));
  const project = $derived(query.get('project') ?? '');
  const service = $derived(query.get('service') ?? '');
  const contains = $derived(query.get('contains') ?? '');
  const release = $derived(query.get('release') ?? '');
  const deployment = $derived(query.get('deployment') ?? '');
  const since = $derived(query.get('since') ?? '');
  const until = $derived(query.get('until') ?? '');
  const hasRange = $derived(Boolean(since || until));
  const tail = $derived(Math.min(500, Math.max(1, Number(query.get('tail')) || 100)));
  const chosen = $derived(query.get('replicas')?.split(',').filter(Boolean) ?? []);
  let times = $derived(hasRange);
  let timer: ReturnType<typeof setTimeout> | undefined;
  const follower = new LogFollower();
  const list = new Watched(async () => (project === '' || release || deployment ? [] : service ? [await services.get(project, service)] : (await services.project(project)).services));

  $effect(() => list.follow('projects', 'hosts'));
  $effect(() => {
    void [project, service, release, deployment];
    void list.now();
  });
  // Another question drops what was found; the streams are opened for the services as they are then known.
  $effect(() => {
    const question = { tail, contains };
    const [ofProject, ofService] = [project, service];
    const followed = hasRange ? 0 : most;
    untrack(() => {
      follower.ask(question);
      // Services of the question before are not those of this one.
      const known = list.value?.every((one) => one.project === ofProject && (!ofService || one.name === ofService));
      if (known) follower.adjust(list.value?.slice(0, followed) ?? []);
    });
  });
  $effect(() => {
    const all = list.value;
    if (all) untrack(() => follower.adjust(all.slice(0, hasRange ? 0 : most)));
  });
  $effect(() => () => (follower.end(), clearTimeout(timer)));

  /** Over HTTP/1 a browser has few connections to a server, and calls need one as well. */
  const most = (performance.getEntriesByType('navigation')[0] as PerformanceNavigationTiming | undefined)?.nextHopProtocol === 'h2' ? 64 : 3;
  const all = $derived(list.value ?? []);
  const left = $derived(hasRange ? [] : all.slice(most));
  const replicas = $derived([...new Set([...all.flatMap((one) => one.replicas.map((replica) => `${replica.service}-${replica.number}`)), ...follower.lines.map((line) => line.replica)])].sort());
  const shown = $derived(chosen.length === 0 ? follower.lines : follower.lines.filter((line) => chosen.includes(line.replica)));
  const away = $derived([...new Set(all.flatMap((one) => one.replicas.filter((replica) => !replica.host_online).map((replica) => replica.host)))]);
  const what = $derived(service ? `${project}/${service}` : project);
  /** Removed containers cannot be followed. */
  const past = $derived(hasRange || Boolean(release || deployment) || (service !== '' && list.error?.status === 404) || (all.length > 0 && all.every((one) => one.replicas.length === 0)));
  const sentence = $derived.by(() => {
    if (project === '') return null;
    const of = `of ${oneLine(what, 120)}`;
    if (release || deployment) return `Logs ${of}, ${release ? `release ${oneLine(release, 10)}` : `deployment ${oneLine(deployment, 20)}`}.`;
    if (hasRange) return `Logs ${of}${since ? ` since ${absolute(since) ?? '?'}` : ''}${until ? ` until ${absolute(until) ?? '?'}` : ''}.`;
    if (follower.status === 'none') return list.value ? `No replicas ${of} to stream logs from.` : `Logs ${of}`;
    if (follower.paused) return `Logs ${of}, paused: ${count(follower.waiting, 'new line')}.`;
    return `${contains ? `Logs ${of} containing “${oneLine(contains, 60)}”` : `Logs ${of}`}${follower.status === 'lost' ? ', interrupted' : ''}.`;
  });

  function ask(change: Record<string, string>): void {
    const next = new URLSearchParams(query);
    for (const [key, value] of Object.entries(change)) value ? next.set(key, value) : next.delete(key);
    router.go(`/logs?${next}`, true);
  }
  function search(event: Event): void {
    const text = (event.currentTarget as HTMLInputElement).value;
    clearTimeout(timer);
    timer = setTimeout(() => ask({ contains: text }), 350);
  }
  const toField = (time: string): string => absolute(time)?.slice(0, 19).replace(' ', 'T') ?? '';
  function setTime(bound: 'since' | 'until', field: HTMLInputElement): void {
    // A half-typed date is no reason to search.
    if (field.validity.valid) ask({ [bound]: field.value && new Date(field.value).toISOString() });
  }
  function toggle(replica: string): void {
    const now = chosen.length === 0 ? replicas : chosen;
    const next = now.includes(replica) ? now.filter((one) => one !== replica) : [...now, replica];
    ask({ replicas: next.length === replicas.length ? '' : next.join(',') });
  }
  const flags = $derived(`${past ? '' : ' -f'}${release ? ` --release ${shellQuote(release)}` : ''}${deployment ? ` --deployment ${shellQuote(deployment)}` : ''}${since ? ` --since ${shellQuote(since)}` : ''}${until ? ` --until ${shellQuote(until)}` : ''}${tail === 100 ? '' : ` -n ${tail}`}${contains ? ` --contains ${shellQuote(contains)}` : ''}`);
</script>

<svelte:head><title>Logs{what ? ` of ${what}` : ''} · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="Logs" summary={sentence} crumbs={service ? [['/services', 'Projects'], [projectHref(project), project]] : []} />
  {#if project === ''}
    <p>Logs are shown per project or service: <a href="/services">choose one</a>.</p>
  {:else}
    {#if service}
      <PartsNav label="Service pages" parts={[{ href: serviceHref(project, service), name: 'Service' }, { href: logsHref(project, service), name: 'Logs', here: true }, { href: `${serviceHref(project, service)}/terminal`, name: 'Terminal' }, { href: logsHref(project), name: 'Project logs' }]} />
    {/if}
    {#if !past}<Fault what={list.error?.status === 404 ? 'Could not load logs' : 'Could not load data'} error={list.error} />{/if}
    {#if left.length > 0}<Notice tone="warn" title="Showing {count(most, 'service')} of {number(all.length)}: browsers limit concurrent streams over plain HTTP.">Not shown: {#each left as one, at (one.id)}{at > 0 ? ', ' : ''}<a href={logsHref(project, one.name)}>{one.name}</a>{/each}</Notice>{/if}
    {#if away.length > 0}<Notice tone="warn" title="{away.map((host) => oneLine(host, 60)).join(', ')} {away.length === 1 ? 'is' : 'are'} not connected: some logs are missing." />{/if}
    <div class="actions">
      <label><span class="visually-hidden">Filter logs</span><input class="field" type="search" data-search placeholder="Filter logs ( / )" value={contains} oninput={search} autocomplete="off" spellcheck="false" /></label>
      <label>Last <select class="field" value={String(tail)} onchange={(event) => ask({ tail: event.currentTarget.value })}>{#each [...new Set([20, 100, 500, tail])].sort((one, other) => one - other) as amount (amount)}<option value={String(amount)}>{amount}</option>{/each}</select> lines{service ? '' : ' per service'}</label>
      {#if service}<label>Release <input class="field" type="number" min="1" placeholder="all" value={release} onchange={(event) => ask({ release: event.currentTarget.value, deployment: '' })} /></label>{/if}
      {#each [['since', 'Since', since], ['until', 'Until', until]] as const as [bound, label, time] (bound)}
        <label>{label} <input class="field" type="datetime-local" step="1" min="2000-01-01T00:00" max="9999-01-01T00:00" value={toField(time)} onchange={(event) => setTime(bound, event.currentTarget)} /></label>
      {/each}
      {#if hasRange}<button type="button" class="button" onclick={() => ask({ since: '', until: '' })}>Clear range</button>{/if}
      {#if follower.paused}<button type="button" class="button primary" onclick={() => follower.resume()}>Resume{follower.waiting > 0 ? ` with ${count(follower.waiting, 'new line')}` : ''}</button>
      {:else if !past}<button type="button" class="button" onclick={() => follower.pause()}>Pause</button>{/if}
      <span class="state small" role="status">
        {#if follower.status === 'live'}<span class="muted">following</span>
        {:else if follower.status === 'lost'}<span class="lost">interrupted{follower.lostAt ? ` for ${span(clock.now - follower.lostAt)}` : ''}, reconnecting</span>
        {:else if follower.status === 'connecting'}<span class="muted">connecting</span>{/if}
      </span>
      <label class="check"><input type="checkbox" bind:checked={times} /> Timestamps</label>
    </div>
    {#if replicas.length > 1}
      <fieldset class="small">
        <legend class="visually-hidden">Replicas</legend>
        {#each replicas as replica (replica)}<label class="check"><input type="checkbox" checked={chosen.length === 0 || chosen.includes(replica)} onchange={() => toggle(replica)} /> {visible(replica)}</label>{/each}
      </fieldset>
    {/if}
    {#each follower.notes as note (note)}<p class="muted small" role="status"><Prose text={visible(note)} /></p>{/each}
    {#if past}
      <PastLogs {project} names={service ? [service] : all.map((one) => one.name)} filter={{ release, deployment, contains, since, until, limit: String(tail) }} {chosen} {times} onearlier={(time) => ask({ until: time })} />
    {:else}
      <LogLines lines={shown} {replicas} {times} {contains} label="Logs of {what}" />
      <p class="muted small">
        {#if shown.length === 0}{contains ? 'No matching lines yet' : follower.status === 'none' ? '' : 'No logs yet'}
        {:else}{count(shown.length, 'line')}{follower.cut > 0 ? `; showing the latest ${number(KEPT)}, older lines remain on the hosts` : ''}.{times ? '' : ' Hover over a line for its timestamp.'}{/if}
      </p>
    {/if}
    <AsCommand command="muster logs {shellQuote(what)}{flags}" call={curl(window.location.origin, `${api.base}${servicePath(project, service || all[0]?.name || 'SERVICE')}/logs?follow=true`)} />
  {/if}
</div>

<style>
  .actions, fieldset { font-size: var(--size); }
  label { display: inline-flex; align-items: center; gap: var(--u2); }
  fieldset { display: flex; flex-wrap: wrap; gap: var(--u1) var(--u4); margin: 0; padding: 0; border: 0; }
  input[type='number'] { width: 6em; }
  .check input { margin: 0; accent-color: var(--accent); }
  .lost { color: var(--bad); font-weight: 600; }
</style>

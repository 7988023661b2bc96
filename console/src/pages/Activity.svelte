<!-- Who did what: the audit log with search, time presets and filters in the address, and its export. -->
<script lang="ts">
  import AsCommand from '../components/AsCommand.svelte';
  import AuditList from '../components/AuditList.svelte';
  import Fault from '../components/Fault.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import { boundOf, dayOf, readActivity, searchOf } from '../lib/activity';
  import { api } from '../lib/api';
  import { ACTIONS, actionSentence, FILTERS } from '../lib/audit';
  import { router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl, shellQuote } from '../lib/shell';
  import { count } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  const PRESETS = { 'Last hour': 1, 'Last 24 hours': 24, 'Last 7 days': 168, 'Last 30 days': 720 };
  const asked = $derived(new URLSearchParams(router.search));
  const text = $derived(asked.get('q') ?? '');
  const hours = $derived(Object.values(PRESETS).find((preset) => String(preset) === asked.get('hours')));
  const filter = $derived<Record<string, string>>({
    ...Object.fromEntries([...FILTERS, 'cursor'].map((key) => [key, asked.get(key) ?? ''])),
    q: searchOf(text),
    ...(hours && { since: new Date(Date.now() + api.skew - hours * 3_600_000).toISOString() }),
  });
  const filtered = $derived(text !== '' || FILTERS.some((key) => filter[key]));
  const list = new Watched(() => readActivity(filter), { gapMs: 300 });
  $effect(() => list.follow('configs', 'assignments', 'projects'));
  $effect(() => {
    void filter;
    list.soon();
  });
  const sentence = $derived(!list.value ? null : list.value.total === 0 ? (filtered ? 'No matching events' : 'No activity yet') : `${count(list.value.total, 'event')}${filtered ? ` that ${list.value.total === 1 ? 'matches' : 'match'}` : ''}.`);
  const words = $derived(FILTERS.filter((key) => filter[key]).map((key) => `--${key} ${shellQuote(filter[key] ?? '')}`));
  const query = $derived(String(new URLSearchParams(Object.entries(filter).filter(([, value]) => value))));
  const exported = (format: string): string => `${api.base}/audit/export?${new URLSearchParams([['format', format], ...Object.entries(filter).filter(([key, value]) => value && key !== 'cursor')])}`;

  function change(part: Record<string, string>): void {
    const to = new URLSearchParams(Object.entries({ ...Object.fromEntries(asked), cursor: '', ...part }).filter(([, value]) => value));
    router.go(`/activity${to.size ? `?${to}` : ''}`, 'q' in part);
  }

  const day = (key: 'since' | 'until', value: string): void => change({ hours: '', [key]: boundOf(key, value) });
</script>

<svelte:head><title>Activity · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="Activity" summary={sentence}>
    {#if session.whyNot('admin')}
      <span class="muted small">Export: {session.whyNot('admin')}</span>
    {:else}
      <a class="button" href={exported('csv')} download="audit.csv">Export CSV</a>
      <a class="button" href={exported('ndjson')} download="audit.ndjson">Export NDJSON</a>
    {/if}
  </PageTitle>
  <div class="filters" role="search">
    <label class="text">Search <input class="field" type="search" data-search value={text} placeholder="name, user, message" oninput={(event) => change({ q: event.currentTarget.value })} autocomplete="off" /></label>
    <label>Time
      <select class="field" value={String(hours ?? '')} onchange={(event) => change({ hours: event.currentTarget.value, since: '', until: '' })}>
        <option value="">{!hours && (filter.since || filter.until) ? 'Custom' : 'Any time'}</option>
        {#each Object.entries(PRESETS) as [label, preset] (preset)}<option value={String(preset)}>{label}</option>{/each}
      </select>
    </label>
    <label>Actor <input class="field" value={filter.actor} onchange={(event) => change({ actor: event.currentTarget.value.trim() })} autocomplete="off" /></label>
    <label>Action <input class="field" value={filter.action} list="actions" placeholder="config" onchange={(event) => change({ action: event.currentTarget.value.trim() })} autocomplete="off" /></label>
    <datalist id="actions">{#each ACTIONS as action (action)}<option value={action}>{actionSentence(action)}</option>{/each}</datalist>
    <label>Object <input class="field" value={filter.object} placeholder="config/web" onchange={(event) => change({ object: event.currentTarget.value.trim() })} autocomplete="off" /></label>
    <label>From <input class="field" type="date" value={dayOf('since', filter.since)} onchange={(event) => day('since', event.currentTarget.value)} /></label>
    <label>Until <input class="field" type="date" value={dayOf('until', filter.until)} onchange={(event) => day('until', event.currentTarget.value)} /></label>
    {#if filtered}<a href="/activity">Show all</a>{/if}
  </div>
  <Fault what="Could not load the audit log" error={list.error}><button type="button" class="button" onclick={() => list.soon()}>Try again</button></Fault>
  {#if list.value}
    {#if list.value.items.length > 0}<div><AuditList items={list.value.items} names={list.value.names} /></div>{/if}
    <nav class="actions" aria-label="Pagination">
      {#if filter.cursor}<button type="button" class="button" onclick={() => change({})}>Newest</button>{/if}
      {#if list.value.cursor}<button type="button" class="button" onclick={() => change({ cursor: list.value?.cursor ?? '' })}>Older</button>{/if}
    </nav>
  {/if}
  <AsCommand command={['muster audit', ...words].join(' ')} call={curl(window.location.origin, `${api.base}/audit${query ? `?${query}` : ''}`)} />
</div>

<style>
  .filters { display: flex; flex-wrap: wrap; gap: var(--u2) var(--u3); align-items: center; font-size: var(--size); }
  label { display: inline-flex; align-items: center; gap: var(--u2); color: var(--text-muted); }
  .text { flex: 1 1 260px; }
  .text input { flex: 1; }
  .field { color: var(--text); }
  @media (max-width: 640px) {
    label { display: grid; gap: 0; flex: 1 1 140px; }
  }
</style>

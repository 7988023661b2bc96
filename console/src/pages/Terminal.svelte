<!-- A terminal in one of a service's replicas, and the command for a tunnel to it. -->
<script lang="ts">
  import ActButton from '../components/ActButton.svelte';
  import CodeView from '../components/CodeView.svelte';
  import Fault from '../components/Fault.svelte';
  import NotFound from '../components/NotFound.svelte';
  import Notice from '../components/Notice.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import PartsNav from '../components/PartsNav.svelte';
  import Prose from '../components/Prose.svelte';
  import Section from '../components/Section.svelte';
  import TerminalView from '../components/TerminalView.svelte';
  import { api } from '../lib/api';
  import type { ExecEvent, ExecRequest } from '../lib/exec';
  import { logsHref, projectHref, router, serviceHref } from '../lib/router.svelte';
  import { servicePath, services } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { oneLine, visible } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  const { project, service }: { project: string; service: string } = $props();
  const NEEDS_HOST_ACCESS = 428;
  const watched = new Watched(() => services.get(project, service));
  $effect(() => watched.follow(['projects', project]));
  let replica = $state(0);
  let user = $state('');
  let request = $state.raw<ExecRequest | null>(null);
  let event = $state.raw<ExecEvent | null>(null);
  const name = $derived(`${project}/${service}`);
  const running = $derived(watched.value?.replicas.filter(({ state }) => ['healthy', 'running', 'unhealthy', 'starting'].includes(state)).sort((a, b) => a.number - b.number) ?? []);
  const active = $derived(request !== null && (event === null || event.type === 'opened'));
  const port = $derived(/(\d+)\D*$/.exec(watched.value?.ports[0] ?? '')?.[1] ?? 'PORT');
  const summary = $derived.by(() => {
    if (event?.type === 'opened') return `Connected to ${event.replica} on ${event.host}. Shift+Tab moves the focus out.`;
    if (event?.type === 'exit') return `The shell exited with code ${event.code}.`;
    return active ? 'Connecting' : 'Sessions are recorded in the audit log, without their content.';
  });

  function connect(allow_host_access = false): void {
    event = null;
    request = { replica: replica || undefined, user: user.trim() || undefined, allow_host_access };
  }
  function disconnect(): void {
    request = event = null;
  }
</script>

<svelte:head><title>Terminal of {name} · Muster</title></svelte:head>
<!-- Ctrl+W deletes a word in a shell, but closes the tab in a browser. -->
<svelte:window onbeforeunload={(unload) => active && unload.preventDefault()} />

<div class="page">
  {#if watched.error?.status === 404}
    <NotFound what="Service {oneLine(name, 120)}" back={['/services', 'projects']} />
  {:else}
    <PageTitle title="Terminal of {name}" {summary} crumbs={[['/services', 'Projects'], [projectHref(project), project]]} />
    <PartsNav label="Service pages" parts={[{ href: serviceHref(project, service), name: 'Service' }, { href: logsHref(project, service), name: 'Logs' }, { href: router.path, name: 'Terminal', here: true }]} />
    <Fault what="Could not load the service" error={watched.error} />
    {#if watched.value}
      <div class="fields">
        <label>Replica
          <select class="field" bind:value={replica} disabled={active}>
            <option value={0}>first available</option>
            {#each running as one (one.id)}<option value={one.number}>{service}-{one.number} on {one.host}</option>{/each}
          </select>
        </label>
        <label>User <input class="field" bind:value={user} disabled={active} placeholder="the service's" autocomplete="off" autocapitalize="none" /></label>
        {#if active}<ActButton onclick={disconnect}>Disconnect</ActButton>
        {:else}<ActButton look="primary" why={session.whyNot('operator') ?? (running.length === 0 ? 'No replica is running.' : null)} onclick={() => connect()}>Open shell</ActButton>{/if}
      </div>
    {/if}
    {#if event?.type === 'error'}
      <Notice tone={event.status === NEEDS_HOST_ACCESS ? 'warn' : 'bad'} title={event.status === NEEDS_HOST_ACCESS ? 'This service has access to its host' : 'The session failed'}>
        <p><bdi><Prose text={visible(event.message)} /></bdi></p>
        {#if event.status === NEEDS_HOST_ACCESS}<button type="button" class="button danger" onclick={() => connect(true)}>Open shell with host access</button>{/if}
      </Notice>
    {/if}
    {#if request}{#key request}<TerminalView path="{api.base}{servicePath(project, service)}/stream" {request} onevent={(next) => (event = next)} />{/key}{/if}
    <Section title="From your machine" aside="a shell, and a local port forwarded to the replica">
      <CodeView name="commands" numbers={false} text={`muster exec ${shellQuote(name)}\nmuster port-forward ${shellQuote(name)} 8080:${port}`} />
    </Section>
  {/if}
</div>

<style>
  .fields { padding-top: 0; }
</style>

<!-- One host, live: what is wrong there, what runs there, its room and facts, what it said, and what can be done to it. -->
<script lang="ts">
  import Age from '../components/Age.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import AuditList from '../components/AuditList.svelte';
  import ComposeProjects from '../components/ComposeProjects.svelte';
  import Conditions from '../components/Conditions.svelte';
  import CopyButton from '../components/CopyButton.svelte';
  import DrainPlan from '../components/DrainPlan.svelte';
  import FailoverStatus from '../components/FailoverStatus.svelte';
  import Fault from '../components/Fault.svelte';
  import HostActions from '../components/HostActions.svelte';
  import HostAgents from '../components/HostAgents.svelte';
  import HostLabels from '../components/HostLabels.svelte';
  import HostLog from '../components/HostLog.svelte';
  import HostReplicas from '../components/HostReplicas.svelte';
  import KeyValues, { type Fact } from '../components/KeyValues.svelte';
  import Notice from '../components/Notice.svelte';
  import Section from '../components/Section.svelte';
  import StatusMark from '../components/StatusMark.svelte';
  import StrandedReplicas from '../components/StrandedReplicas.svelte';
  import UsageCharts from '../components/UsageCharts.svelte';
  import UseBar from '../components/UseBar.svelte';
  import { api } from '../lib/api';
  import { audit } from '../lib/audit';
  import { clock } from '../lib/clock.svelte';
  import { needsAttention } from '../lib/conditions';
  import { agentsSelector, cpuUse, diskUse, hostSentence, marksOf, memoryUse, problemsOf, replicasWords, setCommand } from '../lib/host-words';
  import { hostPath, hosts, isDraining } from '../lib/hosts';
  import { session } from '../lib/session.svelte';
  import { curl, shellQuote } from '../lib/shell';
  import { bytes, count, number, oneLine, visible } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  const { host: asked }: { host: string } = $props();

  /** Once it is known who is meant, another name does not make it another host. */
  let known: string | null = null;

  async function read() {
    const one = await hosts.get(known ?? asked);
    known = one.value.id;
    const [replicas, compose, trail] = await Promise.all([hosts.replicas(one.value.name), session.scope ? { items: [] } : hosts.composeProjects(known), audit.list({ object: `host/${one.value.name}`, limit: '20' }).catch(() => null)]);
    return { ...one, replicas, compose: compose.items, trail };
  }
  const watched = new Watched(read);
  // Hints name hosts by id, and the address may have the name; the others cost a look, no more.
  $effect(() => watched.follow('hosts', 'projects'));
  const host = $derived(watched.value?.value ?? null);
  const name = $derived(oneLine(host?.name ?? asked));
  const online = $derived(host?.state === 'online');
  const facts = $derived<Fact[]>(host ? [
    { name: 'ID', value: id },
    { name: 'OS', value: host.os },
    { name: 'Kernel', value: host.kernel },
    { name: 'CPU', value: `${host.arch}, ${count(host.cpus, 'CPU')}` },
    { name: 'Memory', value: bytes(host.memory_bytes) },
    { name: 'Disk', value: bytes(host.disk_total_bytes) },
    { name: 'Engine', value: host.engine ?? 'unavailable' },
    { name: 'Agent', value: host.agent_version },
    { name: 'Address', value: host.address, code: true },
    { name: 'Machine ID', value: host.machine_id, code: true },
    { name: 'Clock skew', value: host.clock_skew_ms === null ? null : `${number(Math.abs(host.clock_skew_ms))} ms ${host.clock_skew_ms < 0 ? 'behind' : 'ahead'}` },
    { name: 'Joined', value: joined },
    { name: 'Last seen', value: heard },
  ] : []);
  const told = $derived(host?.in_sync ? 'Desired state applied' : 'Desired state not applied yet');
  const command = $derived(shellQuote(host?.name ?? asked));
  const soon = (): void => watched.soon();
  let illAgents = $state(0);
</script>

{#snippet id()}{#if host}<span class="mono">{host.id}</span> <CopyButton text={host.id} what="host ID" />{/if}{/snippet}
{#snippet joined()}{#if host}<Age time={host.joined_at} full />{/if}{/snippet}
{#snippet heard()}{#if online}now{:else if host}<Age time={host.last_seen} full />{/if}{/snippet}

<svelte:head><title>{name} · Muster</title></svelte:head>

<div class="page">
  {#if watched.error?.status === 404}
    <h1>Host not found</h1>
    <p>It may have been removed or renamed: <code>{oneLine(asked)}</code>. <a href="/hosts">View hosts</a></p>
  {:else}
    <Fault what={host ? 'Could not refresh the host; showing stale data' : 'Could not load the host'} error={watched.error}><button type="button" class="button" onclick={soon}>Try again</button></Fault>
    <header>
      <p class="small"><a href="/hosts">Hosts</a></p>
      <h1><bdi>{name}</bdi></h1>
      {#if host}
        <p>{hostSentence(host, clock.now, illAgents)}</p>
        <p class="marks">{#each marksOf(host) as word (word)}<StatusMark kind="host" {word} conditions={host.conditions} />{/each}</p>
      {:else if !watched.error}<p class="muted" role="status">Loading host</p>{/if}
    </header>
    {#if host && watched.value}
      <Conditions conditions={host.conditions} />
      {#if problemsOf(host).length > 1 || (host.problems.length > 0 && !needsAttention(host))}
        <Notice tone="warn" title="Problems">
          <ul>{#each problemsOf(host) as problem, at (at)}<li><bdi>{visible(problem)}</bdi></li>{/each}</ul>
        </Notice>
      {/if}
      <FailoverStatus only={[host.name]} />
      <StrandedReplicas {host} replicas={watched.value.replicas} ondone={soon} />
      <HostActions {host} etag={watched.value.etag} ondone={() => watched.now()} />
      {#if isDraining(host)}<Section title="Drain"><DrainPlan host={host.id} started /></Section>{/if}
      <UsageCharts path={hostPath(host.id)} />
      <div class="two">
        <div>
          <Section title="Replicas" aside={host.replicas > 0 ? replicasWords(host) : null}><HostReplicas replicas={watched.value.replicas} /></Section>
          {#if watched.value.compose.length > 0}<Section title="Docker Compose projects"><ComposeProjects host={host.name} projects={watched.value.compose} /></Section>{/if}
          <Section title="Agents on this host"><HostAgents {host} onill={(amount) => (illAgents = amount)} /></Section>
          <Section title="Host log"><HostLog {host} /></Section>
          {#if watched.value.trail && watched.value.trail.items.length > 0}<Section title="History"><AuditList items={watched.value.trail.items} ofOne /></Section>{/if}
        </div>
        <div>
          <Section title="Resources" aside={online ? null : 'last known'}>
            <dl>
              <dt>CPU</dt><dd><UseBar of="CPU" use={cpuUse(host)} old={!online} /></dd>
              <dt>Memory</dt><dd><UseBar of="Memory" use={memoryUse(host)} old={!online} /></dd>
              <dt>Disk</dt><dd><UseBar of="Disk" use={diskUse(host)} old={!online} /></dd>
            </dl>
          </Section>
          <Section title="Sync status">
            <p class="told">{told} <span class="muted">(generation {number(host.generation)})</span>.</p>
          </Section>
          <Section title="Labels"><HostLabels {host} etag={watched.value.etag} what="labels" ondone={() => watched.now()} /></Section>
          <Section title="Allowed host paths"><HostLabels {host} etag={watched.value.etag} what="paths" ondone={() => watched.now()} /></Section>
          <Section title="Details"><KeyValues {facts} /></Section>
        </div>
      </div>
      <AsCommand
        command="muster hosts show {command}" call={curl(window.location.origin, `${api.base}${hostPath(host.name)}`)}
        more={[
          { name: 'log', text: `muster hosts log ${command}` },
          { name: 'agents', text: `muster agents list --selector ${shellQuote(agentsSelector(host))}` },
          { name: 'label', text: `muster hosts set ${command} -l zone=a` },
          { name: host.mode === 'cordoned' ? 'uncordon' : 'cordon', text: setCommand(host, { mode: host.mode === 'cordoned' ? 'normal' : 'cordoned' }) },
          { name: 'remove', text: `muster hosts rm ${command}` },
        ]} />
    {/if}
  {/if}
</div>

<style>
  .marks { display: flex; flex-wrap: wrap; gap: var(--u1) var(--u4); font-size: var(--size); padding: var(--u1) 0; }
  ul { display: grid; gap: 2px; }
  dl { display: grid; grid-template-columns: max-content minmax(0, 1fr); gap: 0 var(--u4); font-size: var(--size); }
  dt { color: var(--text-muted); padding: var(--u1) 0; }
  dd { padding: var(--u1) 0; }
  @media (max-width: 480px) {
    dl { gap: 0 var(--u2); }
  }
  .told { font-size: var(--size); }
</style>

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
  import Gauge from '../components/Gauge.svelte';
  import HostActions from '../components/HostActions.svelte';
  import HostAgents from '../components/HostAgents.svelte';
  import HostLabels from '../components/HostLabels.svelte';
  import HostLog from '../components/HostLog.svelte';
  import HostReplicas from '../components/HostReplicas.svelte';
  import KeyValues, { type Fact } from '../components/KeyValues.svelte';
  import NotFound from '../components/NotFound.svelte';
  import Notice from '../components/Notice.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import Prose from '../components/Prose.svelte';
  import Section from '../components/Section.svelte';
  import StatusMark from '../components/StatusMark.svelte';
  import StrandedReplicas from '../components/StrandedReplicas.svelte';
  import UsageCharts from '../components/UsageCharts.svelte';
  import { api } from '../lib/api';
  import { audit } from '../lib/audit';
  import { clock } from '../lib/clock.svelte';
  import { concerns, needsAttention, qualified } from '../lib/conditions';
  import { agentsSelector, cpuUse, diskUse, hostSentence, marksOf, memoryUse, problemsOf, replicasWords, setCommand } from '../lib/host-words';
  import { hostPath, hosts, isDraining } from '../lib/hosts';
  import { session } from '../lib/session.svelte';
  import { curl, shellQuote } from '../lib/shell';
  import { markOf } from '../lib/states';
  import { bytes, count, number, oneLine, visible } from '../lib/text';
  import { span } from '../lib/time';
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
    { name: 'Clock skew', value: host.clock_skew_ms === null ? null : Math.abs(host.clock_skew_ms) < 1000 ? 'under 1 s' : `${span(Math.abs(host.clock_skew_ms))} ${host.clock_skew_ms < 0 ? 'behind' : 'ahead'}` },
    { name: 'Joined', value: joined },
    { name: 'Last seen', value: heard },
  ] : []);
  const told = $derived(host?.in_sync ? 'Desired state applied' : 'Desired state not applied yet');
  const command = $derived(shellQuote(host?.name ?? asked));
  const soon = (): void => watched.soon();
  let illAgents = $state(0);
  const tone = $derived.by(() => {
    const mark = host && qualified(markOf('host', host.state), host.conditions);
    return mark?.tone === 'ok' && (illAgents > 0 || host?.problems.length) ? 'warn' : mark?.tone;
  });
  /** The problems that no condition reports already. */
  const untold = $derived.by(() => {
    if (!host || (needsAttention(host) && problemsOf(host).length < 2)) return [];
    return problemsOf(host).filter((problem) => !concerns(host).some(({ message }) => message.includes(problem)));
  });
</script>

{#snippet modes()}{#if host}{#each marksOf(host).slice(1) as word (word)}<StatusMark kind="host" {word} />{/each}{/if}{/snippet}
{#snippet id()}{#if host}<span class="mono">{host.id}</span> <CopyButton text={host.id} what="host ID" />{/if}{/snippet}
{#snippet joined()}{#if host}<Age time={host.joined_at} full />{/if}{/snippet}
{#snippet heard()}{#if online}now{:else if host}<Age time={host.last_seen} full />{/if}{/snippet}

<svelte:head><title>{name} · Muster</title></svelte:head>

<div class="page">
  {#if watched.error?.status === 404}
    <NotFound what="Host" back={['/hosts', 'hosts']}>It may have been removed or renamed: <code>{oneLine(asked)}</code>.</NotFound>
  {:else}
    <Fault what={host ? 'Could not refresh the host; showing stale data' : 'Could not load the host'} error={watched.error}><button type="button" class="button" onclick={soon}>Try again</button></Fault>
    <PageTitle title={name} summary={host && hostSentence(host, clock.now, illAgents)} {tone} crumbs={[['/hosts', 'Hosts']]} facts={modes}>
      {#if host && watched.value}<HostActions {host} etag={watched.value.etag} ondone={() => watched.now()} />{/if}
    </PageTitle>
    {#if !host && !watched.error}<p class="muted" role="status">Loading host</p>{/if}
    {#if host && watched.value}
      <Conditions conditions={host.conditions} />
      {#if untold.length > 0}
        <Notice tone="warn" title={needsAttention(host) ? 'Other problems' : 'Problems'}><ul>{#each untold as problem, at (at)}<li><bdi><Prose text={visible(problem)} /></bdi></li>{/each}</ul></Notice>
      {/if}
      <FailoverStatus only={[host.name]} />
      <StrandedReplicas {host} replicas={watched.value.replicas} ondone={soon} />
      {#if isDraining(host)}<Section title="Drain"><DrainPlan host={host.id} started /></Section>{/if}
      <UsageCharts path={hostPath(host.id)} sources={watched.value.replicas}>
        <div class="gauges"><Gauge of="CPU" use={cpuUse(host)} old={!online} /><Gauge of="Memory" use={memoryUse(host)} old={!online} /><Gauge of="Disk" use={diskUse(host)} old={!online} /></div>
      </UsageCharts>
      <div class="two">
        <div>
          <Section title="Replicas" aside={host.replicas > 0 ? replicasWords(host) : null}><HostReplicas replicas={watched.value.replicas} /></Section>
          {#if watched.value.compose.length > 0}<Section title="Docker Compose projects"><ComposeProjects host={host.name} projects={watched.value.compose} /></Section>{/if}
          <Section title="Agents on this host"><HostAgents {host} onill={(amount) => (illAgents = amount)} /></Section>
          {#if !session.scope || host.may_change}<Section title="Host log" folded><HostLog {host} /></Section>{/if}
          {#if watched.value.trail && watched.value.trail.items.length > 0}<Section title="History" folded><AuditList items={watched.value.trail.items} ofOne /></Section>{/if}
        </div>
        <div class="rail">
          <Section title="Labels"><HostLabels {host} etag={watched.value.etag} what="labels" ondone={() => watched.now()} /></Section>
          <Section title="Sync status"><p class="small">{told} <span class="muted">(generation {number(host.generation)})</span>.</p></Section>
          <Section title="Allowed host paths" folded><HostLabels {host} etag={watched.value.etag} what="paths" ondone={() => watched.now()} /></Section>
          {#if host.missing_features?.length}<Section title="Missing features" aside="published wire format" folded><ul class="small">{#each host.missing_features as feature (feature)}<li>{oneLine(feature)}</li>{/each}</ul></Section>{/if}
          <Section title="Details" folded><KeyValues {facts} /></Section>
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
  .gauges { display: flex; flex-wrap: wrap; gap: var(--u3); padding-bottom: var(--u6); }
</style>

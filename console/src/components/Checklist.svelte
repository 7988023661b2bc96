<!-- From nothing to flowing data in three steps. It follows the first configurable agent that connects, and each tick comes from the server. -->
<script lang="ts">
  import { Check } from 'lucide';
  import { api, type AgentSummary } from '../lib/api';
  import { assignments } from '../lib/assignments';
  import { checklist } from '../lib/checklist.svelte';
  import { clock } from '../lib/clock.svelte';
  import { quoted } from '../lib/complete';
  import { isFlowing, editHref, type Graph } from '../lib/pipelines';
  import { agentHref, assignmentHref, router } from '../lib/router.svelte';
  import { can } from '../lib/states';
  import { oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import Arrivals from './Arrivals.svelte';
  import ConnectGuide from './ConnectGuide.svelte';
  import Fault from './Fault.svelte';
  import Icon from './Icon.svelte';
  import PipelineGraph from './PipelineGraph.svelte';
  import Prose from './Prose.svelte';
  import StatusMark from './StatusMark.svelte';

  const { dismissible = false }: { dismissible?: boolean } = $props();
  /** With this capability, Muster's supervisor sends its Collector's metrics unasked. */
  const RELAY = 'io.muster.supervisor.metrics';
  const opened = clock.now;

  async function followed(): Promise<AgentSummary | undefined> {
    if (checklist.agent) {
      const [known] = (await api.agents(String(new URLSearchParams({ q: checklist.agent, limit: '1' })))).items;
      if (known) return known;
    }
    const { items, total } = await api.agents('sort=-connected_since&limit=10');
    // In an existing fleet, only an unmanaged agent that connects meanwhile can be the new one.
    const isNew = (one: AgentSummary): boolean => total === 1 || (one.config.state === 'unmanaged' && (checklist.open || Date.parse(one.connected_since ?? '') >= opened));
    const found = items.find((one) => one.state === 'connected' && can(one, 'AcceptsRemoteConfig') && isNew(one));
    if (found && (checklist.open || found.config.state === 'unmanaged')) checklist.follow(found.instance_uid);
    return found;
  }

  const watched = new Watched(async () => {
    const agent = await followed();
    if (!agent) return null;
    const [graph, { items }, { custom_capabilities }] = await Promise.all([api.get<Graph>(`/agents/${agent.instance_uid}/pipelines`), assignments.ofAgent(agent.instance_uid), api.agent(agent.instance_uid)]);
    return { agent, graph, relays: custom_capabilities.includes(RELAY), telemetry: items.find(({ kind }) => kind === 'telemetry') };
  }, { gapMs: 1000, repeatMs: 3000 });
  $effect(() => watched.follow('agents', 'assignments'));

  const agent = $derived(watched.value?.agent);
  const connected = $derived(agent?.state === 'connected');
  const configured = $derived(agent?.config.state === 'in sync');
  const flowing = $derived(connected && watched.value !== null && isFlowing(watched.value.graph));
  const selector = $derived(Object.entries({ 'service.name': agent?.name, 'host.name': agent?.host }).flatMap(([key, value]) => (value ? [`${key}=${quoted(value)}`] : [])).join(','));
  /** Stays open when the agent arrives, because it holds the only copy of the token. */
  let guide = $state(checklist.agent === null);
</script>

{#snippet step(position: number, title: string, done: boolean)}
  <span class="tick" class:done aria-hidden="true">{#if done}<Icon icon={Check} />{:else}{position}{/if}</span>
  <h3>{title} <span class="visually-hidden">({done ? 'done' : 'to do'})</span></h3>
{/snippet}

<section class="panel" aria-labelledby="checklist">
  <header>
    <h2 id="checklist">Set up a Collector</h2>
    {#if checklist.open && (dismissible || flowing)}<button type="button" class="button" class:primary={flowing} onclick={() => checklist.close()}>{flowing ? 'Finish' : 'Hide checklist'}</button>{/if}
  </header>
  <Fault what="Could not check the progress" error={watched.error} />
  <ol>
    <li>
      {@render step(1, 'Connect', connected)}
      <div>
        {#if agent}
          <p><StatusMark kind="agent" word={agent.state} /> <a href={agentHref(agent.instance_uid)}><bdi>{oneLine(agent.name ?? agent.instance_uid)}</bdi></a> <bdi class="muted">{oneLine(agent.host ?? '')}</bdi></p>
        {:else}<Arrivals />{/if}
        <details bind:open={guide}><summary>Install instructions</summary><ConnectGuide /></details>
      </div>
    </li>
    <li>
      {@render step(2, 'Configure', configured)}
      <div>
        {#if agent?.config.config}
          <p><StatusMark kind="config" word={agent.config.state} /> <a href={agent.config.assignment ? assignmentHref(agent.config.assignment) : agentHref(agent.instance_uid)}>{agent.config.config} revision {agent.config.revision}</a></p>
        {:else if agent}<p><a class="button primary" href="/new-config?{new URLSearchParams({ selector })}">Choose a starter</a></p>
        {:else}<p class="muted">Choose what to collect and where to send it.</p>{/if}
        {#if agent?.config.reason}<p class="muted"><bdi><Prose text={oneLine(agent.config.reason, 400)} /></bdi></p>{/if}
      </div>
    </li>
    <li>
      {@render step(3, 'See throughput', flowing)}
      <div>
        {#if watched.value && configured}
          {@const { graph, relays, telemetry } = watched.value}
          {#if flowing}<p role="status">Data is flowing.</p>
          {:else if graph.metrics_at}<p role="status">The Collector exported nothing in its latest reporting interval.</p>
          {:else if relays}<p role="status">Waiting for the Collector's metrics.</p>
          {:else if telemetry}
            <p role="status">Waiting for the Collector's metrics. <a href={assignmentHref(telemetry.assignment)}>{telemetry.config}</a> must send them to this server.</p>
            {#if telemetry.reason}<p class="muted"><bdi><Prose text={oneLine(telemetry.reason, 400)} /></bdi></p>{/if}
          {:else if can(watched.value.agent, 'ReportsOwnMetrics')}<p role="status">Waiting for the Collector's metrics.</p>
          {:else}<p role="status">The agent does not report its own metrics. Set <code>capabilities.reports_own_metrics</code> in its supervisor.yaml.</p>{/if}
          {@const config = agent?.config.config}
          {#if graph.pipelines.length > 0}<PipelineGraph pipelines={graph.pipelines} onopen={config ? (node) => router.go(editHref(config, node)) : undefined} />{/if}
        {:else}<p class="muted">The pipeline graph shows how much each component receives and sends.</p>{/if}
      </div>
    </li>
  </ol>
</section>

<style>
  section { padding: var(--u4); }
  header { display: flex; justify-content: space-between; align-items: center; gap: var(--u2); }
  h2 { font-size: 16px; }
  h3 { font-size: var(--size-body); line-height: 24px; }
  li { display: grid; grid-template-columns: 24px minmax(0, 1fr); gap: var(--u1) var(--u3); padding-top: var(--u4); }
  li > div { grid-column: 2; display: grid; grid-template-columns: minmax(0, 1fr); gap: var(--u2); overflow-wrap: anywhere; }
  .tick { display: grid; place-items: center; height: 24px; border-radius: 50%; background: var(--accent-bg); color: var(--accent); font-weight: 600; }
  .done { background: var(--ok); color: var(--on-accent); }
  summary { width: fit-content; padding: 2px 0 var(--u1); color: var(--text-muted); }
  @media (max-width: 640px) {
    section { padding: var(--u2); }
    li > div { grid-column: 1 / -1; }
  }
</style>

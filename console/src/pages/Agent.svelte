<!-- One agent: what is true of it now in a sentence, then every part it reported. This file loads and keeps it fresh;
     the parts are drawn by AgentReport.svelte. -->
<script lang="ts">
  import AgentHost from '../components/AgentHost.svelte';
  import AgentReport from '../components/AgentReport.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import Conditions from '../components/Conditions.svelte';
  import DeliveryActions from '../components/DeliveryActions.svelte';
  import ForgetAgent from '../components/ForgetAgent.svelte';
  import LazyPage from '../components/LazyPage.svelte';
  import NotFound from '../components/NotFound.svelte';
  import Notice from '../components/Notice.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import PartsNav from '../components/PartsNav.svelte';
  import Pipelines from '../components/Pipelines.svelte';
  import RenderedConfig from '../components/RenderedConfig.svelte';
  import RestartAgent from '../components/RestartAgent.svelte';
  import UpgradeCollector from '../components/UpgradeCollector.svelte';
  import { api, ApiError, type AgentDetail } from '../lib/api';
  import { clock } from '../lib/clock.svelte';
  import { concernMark } from '../lib/conditions';
  import { live } from '../lib/live.svelte';
  import { Paced } from '../lib/paced';
  import { agentHref, router } from '../lib/router.svelte';
  import { agentName, agentSentence } from '../lib/sentence';
  import { curl, shellQuote } from '../lib/shell';
  import { healthWord, markOf, type Tone } from '../lib/states';
  import { oneLine } from '../lib/text';

  const { uid }: { uid: string } = $props();
  const TABS = { '': 'Status', samples: 'Samples', offered: 'Offered configuration', effective: 'Effective configuration', details: 'Details', messages: 'Messages' };
  const tab = $derived(Object.keys(TABS).find((id) => id === new URLSearchParams(router.search).get('tab')) ?? '');
  /** By config state, the condition that the Status tab explains in full. */
  const EXPLAINED: Record<string, string> = { failed: 'Configured', drifted: 'InSync' };
  const loadSamples = () => import('../components/Samples.svelte');
  const loadLoss = () => import('../components/Loss.svelte');
  let agent = $state.raw<AgentDetail | null>(null);
  let error = $state.raw<ApiError | null>(null);
  const paced = new Paced(700, load, 15_000);

  async function load(): Promise<void> {
    try {
      agent = await api.agent(uid);
      error = null;
    } catch (cause) {
      error = cause instanceof ApiError ? cause : new ApiError(0, 'console error', String(cause));
    }
  }

  $effect(() => {
    paced.soon();
    const leave = live.listen((uids) => {
      if (uids === null || uids.includes(uid)) paced.soon();
    });
    return () => {
      leave();
      paced.end();
    };
  });

  const name = $derived(agent ? agentName(agent) : oneLine(uid));
  const toneOf = (one: AgentDetail): Tone => (concernMark(one) ?? (one.state === 'connected' ? markOf('health', healthWord(one.healthy)) : markOf('agent', one.state))).tone;
</script>

{#snippet facts()}
  {#if agent}<AgentHost {agent} />{/if}
  {#if agent?.replaces}<p>Replaces <a href={agentHref(agent.replaces)}>an older agent</a>.</p>{/if}
{/snippet}

<svelte:head><title>{name} · Muster</title></svelte:head>

<div class="page">
  {#if error}
    <!-- 400: the address does not hold a valid ID. -->
    {#if error.status === 404 || error.status === 400}
      <NotFound what="Agent" back={['/agents', 'agents']}>It may have been forgotten, or have expired: <code>{oneLine(uid)}</code>.</NotFound>
    {:else}
      <Notice tone="bad" title={agent ? 'Could not refresh the agent; showing stale data.' : 'Could not load the agent.'} raw={error.message}>
        <button type="button" class="button" onclick={() => paced.soon()}>Try again</button>
      </Notice>
    {/if}
  {/if}
  {#if agent && error?.status !== 404}
    <PageTitle title={name} summary={agentSentence(agent, clock.now)} tone={toneOf(agent)} crumbs={[['/agents', 'Agents']]} {facts}>
      <RestartAgent {agent} /><UpgradeCollector {agent} />
    </PageTitle>
    {#if agent.replaced_by}<Notice tone="warn" title="This agent was replaced."><a href={agentHref(agent.replaced_by)}>View its replacement</a></Notice>{/if}
    <Conditions conditions={agent.conditions?.filter(({ type }) => tab !== '' || type !== EXPLAINED[agent?.config.state ?? ''])}>
      {#snippet actions({ type })}{#if agent && type === 'Delivering'}<DeliveryActions {agent} />{/if}{/snippet}
    </Conditions>
    <PartsNav label="Agent pages" parts={Object.entries(TABS).map(([id, name]) => ({ name, href: agentHref(uid) + (id && `?tab=${id}`), here: id === tab }))} />
    {#if tab === ''}<Pipelines path="/agents/{encodeURIComponent(uid)}/pipelines" {uid} files={agent.effective_config?.files} />{/if}
    {#if tab === ''}<LazyPage load={loadLoss} props={{ agent: uid }} />{/if}
    {#if tab === 'offered'}<RenderedConfig {uid} />
    {:else if tab === 'samples'}<LazyPage load={loadSamples} props={{ uid, version: agent.version ?? '' }} />
    {:else}<AgentReport {agent} {tab} ondone={() => paced.soon()} />{/if}
    {#if tab === ''}<ForgetAgent {agent} />{/if}
    <AsCommand command="muster agents show {shellQuote(uid)}" call={curl(window.location.origin, `${api.base}/agents/${encodeURIComponent(uid)}`)} more={[{ name: 'timeline', text: `muster agents timeline ${shellQuote(uid)}` }, { name: 'messages', text: `muster agents messages ${shellQuote(uid)}` }, { name: 'label', text: `muster agents label ${shellQuote(uid)} env=prod` }]} />
  {:else if !error}
    <h1>{name}</h1>
    <p class="muted" role="status">Loading agent</p>
  {/if}
</div>

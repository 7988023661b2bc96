<!-- The OpAMP agents on a host's machine: those whose attribute host.id is its machine id. -->
<script lang="ts">
  import { api, type AgentSummary } from '../lib/api';
  import { concernMark, needsAttention } from '../lib/conditions';
  import { agentsSelector } from '../lib/host-words';
  import type { Host } from '../lib/hosts';
  import { agentHref } from '../lib/router.svelte';
  import { configWord, healthWord } from '../lib/states';
  import { number, oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import Fault from './Fault.svelte';
  import StatusMark from './StatusMark.svelte';
  import Table from './Table.svelte';

  interface Props {
    host: Pick<Host, 'machine_id'>;
    /** Is told how many of them say that they do not work. */
    onill?: (amount: number) => void;
  }
  const { host, onill = () => {} }: Props = $props();
  const MOST = 20;
  const COLUMNS = [
    { id: 'state', head: 'State', least: 112 }, { id: 'name', head: 'Agent', least: 150 }, { id: 'health', head: 'Health', least: 96, fold: 2 }, { id: 'config', head: 'Config', least: 120, fold: 1 },
  ];
  const selector = $derived(agentsSelector(host));
  const list = new Watched(async () => {
    const of = `selector=${encodeURIComponent(selector)}`;
    const page = await api.agents(`${of}&limit=${MOST}`);
    const isWhole = page.total <= page.items.length;
    return { ...page, ill: isWhole ? page.items.filter(needsAttention).length : (await api.agents(`${of}&condition=any&limit=1`)).total };
  });
  $effect(() => list.follow('agents'));
  $effect(() => onill(list.value?.ill ?? 0));
</script>

{#snippet cell(id: string, agent: AgentSummary)}
  {#if id === 'state'}<StatusMark kind="agent" word={agent.state} />
  {:else if id === 'name'}<a href={agentHref(agent.instance_uid)} data-row><bdi>{oneLine(agent.name ?? agent.instance_uid, 80)}</bdi></a> <span class="muted"><bdi>{oneLine(agent.version ?? '', 40)}</bdi></span>
  {:else if id === 'health'}<StatusMark kind="health" word={healthWord(agent.healthy)} as={concernMark(agent)} detail={agent.health_status && oneLine(agent.health_status)} />
  {:else}<StatusMark kind="config" word={configWord(agent)} detail={agent.config.reason && oneLine(agent.config.reason)} />{/if}
{/snippet}

<Fault what="Could not load agents" error={list.error} />
{#if list.value && list.value.items.length > 0}
  <Table caption="Agents on this host" columns={COLUMNS} rows={list.value.items} key={(agent) => agent.instance_uid} {cell} />
  <p class="small"><a href="/agents?selector={encodeURIComponent(selector)}">{list.value.total > list.value.items.length ? `View all ${number(list.value.total)} in the agent list` : 'View in the agent list'}</a></p>
{:else if list.value}
  <p class="muted">No agents. Any agent that reports <code>host.id={oneLine(host.machine_id, 80)}</code> appears here automatically. <a href="/connect">Connect an agent</a></p>
{/if}

<style>
  p { padding-top: var(--u1); font-size: var(--size); overflow-wrap: anywhere; }
</style>

<!-- A paginated, live list of the agents in one trust state. -->
<script lang="ts">
  import { agentHref } from '../lib/router.svelte';
  import { oneLine } from '../lib/text';
  import { trust, type AgentTrust } from '../lib/trust';
  import { Watched } from '../lib/watched.svelte';
  import Age from './Age.svelte';
  import CredentialSummary from './CredentialSummary.svelte';
  import Fault from './Fault.svelte';
  import StatusMark from './StatusMark.svelte';
  import Table from './Table.svelte';
  import TrustActions from './TrustActions.svelte';

  const { filter, caption, none }: { filter: string; caption: string; none: string } = $props();
  const COLUMNS = [
    { id: 'name', head: 'Agent', least: 160 },
    { id: 'state', head: 'State', least: 110, fold: 1, label: '' },
    { id: 'address', head: 'Address', least: 150, fold: 3 },
    { id: 'credential', head: 'Credential', least: 190, fold: 2 },
    { id: 'since', head: 'Updated', least: 110, fold: 4 },
    { id: 'buttons', head: 'Actions', least: 150 },
  ];
  let cursor = $state('');
  const list = new Watched(() => trust.agents(filter, cursor));
  $effect(() => list.follow('agents'));

  function turn(to: string): void {
    cursor = to;
    list.soon();
  }
</script>

{#snippet cell(id: string, agent: AgentTrust)}
  {#if id === 'name'}
    <a href={agentHref(agent.instance_uid)} data-row><bdi>{oneLine(agent.name ?? agent.instance_uid, 80)}</bdi></a>
    <bdi class="detail">{oneLine(agent.host ?? '', 80)}</bdi>
  {:else if id === 'state'}<StatusMark kind="trust" word={agent.state} />
  {:else if id === 'address'}<code>{agent.address ?? '–'}</code>{#if !agent.connected}<span class="detail">disconnected</span>{/if}
  {:else if id === 'credential'}<CredentialSummary {agent} />
  {:else if id === 'since'}<Age time={agent.since} />{#if agent.decided_by}<span class="detail">by {oneLine(agent.decided_by)}</span>{/if}
  {:else}<TrustActions {agent} ondone={() => list.soon()} />{/if}
{/snippet}

<Fault what="Could not load agents" error={list.error} />
{#if list.value}
  {@const next = list.value.next_cursor}
  <Table {caption} columns={COLUMNS} rows={list.value.items} key={(agent) => agent.instance_uid} {cell} {none} />
  {#if cursor || next}
    <div class="fields">
      {#if cursor}<button type="button" class="button" onclick={() => turn('')}>First page</button>{/if}
      {#if next}<button type="button" class="button" onclick={() => turn(next)}>Next page</button>{/if}
    </div>
  {/if}
{/if}

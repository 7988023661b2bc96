<!-- Join tokens: commands that were made, who made them, which host came of each, and taking one back. -->
<script lang="ts">
  import { tokenFor } from '../lib/host-words';
  import { hosts, type JoinToken } from '../lib/hosts';
  import { hostHref } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { oneLine } from '../lib/text';
  import type { Watched } from '../lib/watched.svelte';
  import Age from './Age.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Fault from './Fault.svelte';
  import Table from './Table.svelte';

  const { list }: { list: Watched<{ items: JoinToken[] }> } = $props();
  const COLUMNS = [
    { id: 'no', head: 'ID', least: 60 }, { id: 'state', head: 'State', least: 120 }, { id: 'for', head: 'For', least: 110 }, { id: 'made', head: 'Created', least: 150, fold: 3 },
    { id: 'joined', head: 'Joined', least: 120, fold: 2 }, { id: 'does', head: 'Actions', least: 76, fold: 1, label: '' },
  ];
  let asking = $state.raw<JoinToken | null>(null);
  const columns = $derived(COLUMNS.filter((column) => column.id !== 'does' || (mayRevoke && list.value?.items.some((token) => token.state === 'waiting'))));
  const mayRevoke = $derived(session.whyNot('operator') === null);
  const revoke = () => asking && hosts.revokeToken(asking.id).finally(() => list.soon());
</script>

{#snippet cell(id: string, token: JoinToken)}
  {#if id === 'no'}{token.id}
  {:else if id === 'state'}{token.state}{#if token.state === 'waiting'}<span class="muted">, expires <Age time={token.expires_at} /></span>{/if}
  {:else if id === 'for'}<bdi>{oneLine(tokenFor(token), 80)}</bdi>
  {:else if id === 'made'}<Age time={token.created_at} /> <span class="muted">by {oneLine(token.created_by)}</span>
  {:else if id === 'joined'}{#if token.used_by}<a href={hostHref({ name: token.used_by })}><bdi>{oneLine(token.used_by, 80)}</bdi></a> <span class="muted"><Age time={token.used_at} /></span>{:else}<span class="muted">–</span>{/if}
  {:else if mayRevoke && token.state === 'waiting'}<button type="button" class="button plain danger" onclick={() => (asking = token)} aria-label="Revoke join token {token.id}">Revoke</button>{/if}
{/snippet}

<Fault what="Could not load join tokens" error={list.error} />
{#if list.value && list.value.items.length > 0}
  <Table caption="Join tokens" {columns} rows={list.value.items} key={(token) => token.id} {cell} has={(id, token) => (id === 'joined' ? token.used_by !== null : id !== 'does' || token.state === 'waiting')} />
{:else if list.value}<p class="muted small">None yet</p>{/if}

{#if asking}
  <ConfirmDialog title="Revoke join token {asking.id}?" action="Revoke token" danger command="muster hosts tokens revoke {asking.id}" act={revoke} onclose={() => (asking = null)}>
    <p>Token <strong>{asking.id}</strong> ({oneLine(tokenFor(asking))}): its join command will stop working. This cannot be undone, but you can generate a new one.</p>
  </ConfirmDialog>
{/if}

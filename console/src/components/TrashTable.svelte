<!-- Deleted volumes, backups and projects, with restore and purge. -->
<script lang="ts">
  import { planOfDelete } from '../lib/plans';
  import { deploymentHref, inScope, router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { bytes, oneLine } from '../lib/text';
  import { entryPath, trash, type TrashEntry } from '../lib/trash';
  import { Watched } from '../lib/watched.svelte';
  import Age from './Age.svelte';
  import Fault from './Fault.svelte';
  import PlanDialog from './PlanDialog.svelte';
  import Prose from './Prose.svelte';
  import Table from './Table.svelte';

  const { project }: { project?: string } = $props();
  const COLUMNS = [
    { id: 'name', head: 'Name', least: 160 }, { id: 'deleted', head: 'Deleted', least: 180, fold: 2 },
    { id: 'expires', head: 'Expires', least: 120, fold: 1 }, { id: 'controls', head: 'Actions', least: 160 },
  ];
  const watched = new Watched(() => trash.list());
  $effect(() => watched.follow('projects', 'hosts'));
  let asking = $state.raw<{ verb: 'restore' | 'purge'; entry: TrashEntry } | null>(null);
  let switching = $state(false);
  const query = $derived(switching ? '?switch=true' : '');

  function onclose(): void {
    asking = null;
    switching = false;
  }
  async function restore(entry: TrashEntry): Promise<void> {
    const deployment = await trash.restore(entry, query);
    if (deployment) router.go(deploymentHref(deployment.id));
    else watched.soon();
  }
  const details = ({ kind, location, size_bytes }: TrashEntry): string => [kind, location, size_bytes === null ? null : bytes(size_bytes)].filter(Boolean).join(', ');
</script>

{#snippet cell(id: string, entry: TrashEntry)}
  {#if id === 'name'}{entry.name}<span class="detail">{details(entry)}</span>
  {:else if id === 'deleted'}<Age time={entry.deleted_at} /> {#if entry.deleted_by}<span class="muted">by {oneLine(entry.deleted_by, 60)}</span>{/if}<bdi class="detail"><Prose text={oneLine(entry.reason, 200)} /></bdi>
  {:else if id === 'expires'}{#if entry.purging}being purged{:else if entry.expires_at}<Age time={entry.expires_at} />{:else}never{/if}
  {:else if !entry.purging}
    {#if !session.whyNot(entry.kind === 'project' ? 'admin' : 'operator')}<button type="button" class="button plain" aria-label="Restore {entry.kind} {entry.name}" onclick={() => (asking = { verb: 'restore', entry })}>Restore</button>{/if}
    {#if !session.whyNot('admin')}<button type="button" class="button plain danger" aria-label="Purge {entry.kind} {entry.name}" onclick={() => (asking = { verb: 'purge', entry })}>Purge</button>{/if}
  {/if}
{/snippet}

<Fault what="Could not load the trash" error={watched.error} />
{#if watched.value}<Table caption="Trash" columns={COLUMNS} rows={watched.value.filter((entry) => (project ? entry.project === project : inScope(entry)))} key={(entry) => entry.id} {cell} none="The trash is empty" />{/if}

{#if asking?.verb === 'restore'}
  {@const { entry } = asking}
  <PlanDialog request={{ method: 'POST', path: `${entryPath(entry)}/restore/plan${query}` }} title="Restore the {entry.kind} {entry.name}?" action="Restore {entry.kind}" danger={switching}
    command="muster trash restore {entry.id}{switching ? ' --switch' : ''}" act={() => restore(entry)} {onclose}>
    {#if entry.kind === 'volume'}<label><input type="checkbox" data-consent bind:checked={switching} /> If another volume has its name, restart the services on this one</label>{/if}
  </PlanDialog>
{:else if asking}
  {@const { entry } = asking}
  <PlanDialog request={planOfDelete(entryPath(entry))} title="Purge the {entry.kind} {entry.name}?" action="Purge {entry.kind}" danger typed={entry.name}
    command="muster trash purge {entry.id}" act={() => trash.purge(entry).then(() => watched.soon())} {onclose} />
{/if}

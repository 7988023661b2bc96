<!-- Restores with their progress or outcome, with cancel and undo. -->
<script lang="ts">
  import { planOf } from '../lib/plans';
  import { session } from '../lib/session.svelte';
  import { bytes, oneLine } from '../lib/text';
  import { span } from '../lib/time';
  import { restorePath, volumes, type Restore } from '../lib/volumes';
  import Age from './Age.svelte';
  import PlanDialog from './PlanDialog.svelte';
  import Prose from './Prose.svelte';
  import StatusMark from './StatusMark.svelte';
  import Table from './Table.svelte';

  const { restores, ondone }: { restores: Restore[]; ondone: () => void } = $props();
  const COLUMNS = [
    { id: 'name', head: 'Volumes', least: 130 }, { id: 'state', head: 'State', least: 160 }, { id: 'host', head: 'Host', least: 100, fold: 2 },
    { id: 'created', head: 'Started', least: 150, fold: 1 }, { id: 'controls', head: 'Actions', least: 80 },
  ];
  const VERBS = { cancel: 'Cancel', undo: 'Undo' };
  const POLL_MS = 2000;
  let asked = $state.raw<{ restore: Restore; verb: keyof typeof VERBS } | null>(null);
  const isRunning = $derived(restores.some(({ finished_at }) => !finished_at));
  // The server sends no hint for progress.
  $effect(() => {
    const timer = isRunning ? setInterval(() => ondone(), POLL_MS) : undefined;
    return () => clearInterval(timer);
  });
</script>

{#snippet cell(id: string, restore: Restore)}
  {#if id === 'name'}{restore.volumes.map((name) => `${restore.project}/${name}`).join(', ')}{#if restore.undoes}<span class="detail">Undo of an earlier restore</span>{/if}
  {:else if id === 'state'}<StatusMark kind="task" word={restore.state} />{#if restore.error}<bdi class="detail"><Prose text={oneLine(restore.error, 400)} /></bdi>{/if}
    {#if restore.progress}
      {@const { done_bytes, total_bytes, stalled_seconds } = restore.progress}
      <label class="detail"><progress value={done_bytes} max={total_bytes}></progress> {bytes(done_bytes)} of {bytes(total_bytes)}</label>
      {#if stalled_seconds}<span class="detail">The target has not answered for {span(stalled_seconds * 1000)}</span>{/if}
    {/if}
    {#if restore.awaited_host}<span class="detail">Waiting for {restore.awaited_host} to say which volume is in use</span>{/if}
  {:else if id === 'host'}{restore.host}
  {:else if id === 'created'}<Age time={restore.created_at} /> <span class="muted">by {oneLine(restore.created_by, 60)}</span>
  {:else if (!restore.finished_at || restore.undoable) && !session.whyNot('operator')}
    {@const verb = restore.finished_at ? 'undo' : 'cancel'}
    <button type="button" class="button plain" aria-label="{VERBS[verb]} restore {restore.id}" onclick={() => (asked = { restore, verb })}>{VERBS[verb]}</button>
  {/if}
{/snippet}

<Table caption="Restores" columns={COLUMNS} rows={restores} key={(restore) => restore.id} {cell} />

{#if asked}
  {@const { restore, verb } = asked}
  <PlanDialog request={planOf(restorePath(restore, verb))} title="{VERBS[verb]} this restore?" action="{VERBS[verb]} restore" danger act={() => volumes.changeRestore(restore, verb).then(ondone)}
    onclose={() => (asked = null)} command="muster backups {verb} {restore.id}" />
{/if}

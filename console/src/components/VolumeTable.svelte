<!-- Volumes with their schedules and what would be lost with them, and the dialogs that back up, schedule and delete. -->
<script lang="ts">
  import { clock } from '../lib/clock.svelte';
  import { planOfDelete } from '../lib/plans';
  import { session } from '../lib/session.svelte';
  import { oneLine } from '../lib/text';
  import { isUsed, lossWords, retentionWords, volumes, type Target, type Volume } from '../lib/volumes';
  import Age from './Age.svelte';
  import BackupDialog from './BackupDialog.svelte';
  import ConditionNotes from './ConditionNotes.svelte';
  import HostLink from './HostLink.svelte';
  import ImportDumpDialog from './ImportDumpDialog.svelte';
  import PlanDialog from './PlanDialog.svelte';
  import Prose from './Prose.svelte';
  import StatusMark from './StatusMark.svelte';
  import Table from './Table.svelte';

  const { rows, targets, ondone }: { rows: Volume[]; targets: Target[]; ondone: () => void } = $props();
  const COLUMNS = [
    { id: 'name', head: 'Volume', least: 130 }, { id: 'host', head: 'Host', least: 100, fold: 3, class: 'host' }, { id: 'last', head: 'Last backup', least: 130, fold: 2 },
    { id: 'loss', head: 'Would be lost now', least: 150, fold: 1, label: 'Would be lost now:' }, { id: 'schedule', head: 'Schedule', least: 200, fold: 4 }, { id: 'controls', head: 'Actions', least: 160, class: 'buttons' },
  ];
  const IMPORTS = ['PostgreSQL', 'MySQL', 'MariaDB', 'MongoDB'];
  type Verb = 'backup' | 'schedule' | 'import' | 'delete';
  let asking = $state.raw<{ verb: Verb; volume: Volume } | null>(null);
  const onclose = (): void => void (asking = null);
  const nameOf = (volume: Volume): string => `${volume.project}/${volume.name}`;
</script>

{#snippet action(verb: Verb, label: string, volume: Volume)}
  <button type="button" class="button plain" class:danger={verb === 'delete'} aria-label="{label} {nameOf(volume)}" onclick={() => (asking = { verb, volume })}>{label}</button>
{/snippet}

{#snippet cell(id: string, volume: Volume)}
  {#if id === 'name'}<strong>{nameOf(volume)}</strong><span class="detail">{isUsed(volume) ? `used by ${volume.services.join(', ')}` : volume.state}</span><ConditionNotes conditions={volume.conditions} />
  {:else if id === 'host'}<HostLink name={volume.host} /> {#if !volume.host_online}<StatusMark kind="host" word="offline" />{/if}
  {:else if id === 'last'}
    <Age time={volume.last_success_at} />
    {#if volume.last_backup && volume.last_backup.state !== 'succeeded'}<StatusMark kind="task" word={volume.last_backup.state} text="latest: {volume.last_backup.state}" />{/if}
    {#if volume.last_restored_at}<span class="detail">{volume.last_restore_was_test ? 'restore tested' : 'last restored'} <Age time={volume.last_restored_at} /></span>{:else if volume.last_success_at}<span class="detail">never restored</span>{/if}
  {:else if id === 'loss'}{#if isUsed(volume)}{lossWords(volume, clock.now)}{:else}–{/if}
  {:else if id === 'schedule'}
    {#if volume.schedule}
      {volume.schedule.continuous ? 'continuous, bases ' : ''}<code>{volume.schedule.cron}</code> {volume.schedule.time_zone}
      <span class="detail">next <Age time={volume.schedule.next_at} />; keeps {retentionWords(volume.schedule.retention)}</span>
      {#if volume.schedule.declared_by}<span class="detail">from x-muster.backup of {volume.schedule.declared_by}</span>
      {:else if volume.schedule.by_default}<span class="detail">by default</span>{/if}
      {#each volume.schedule.warnings ?? [] as warning (warning)}<bdi class="detail">Warning: <Prose text={oneLine(warning, 400)} /></bdi>{/each}
    {:else if volume.conditions?.some(({ reason }) => reason === 'no_backup')}
      <span class="warn">none, and it has data</span><span class="detail">Choose Schedule, or add <code>backup: daily</code> to the service's <code>x-muster</code>.</span>
    {:else}<span class="muted">none</span>{/if}
  {:else if isUsed(volume) && !session.whyNot('operator')}{@render action('backup', 'Back up', volume)} {@render action('schedule', 'Schedule', volume)}
    {#if IMPORTS.includes(volume.database ?? '')}<br />{@render action('import', 'Import dump', volume)}{/if}
  {:else if (volume.state === 'unused' || volume.state === 'replaced') && !session.whyNot('admin')}{@render action('delete', 'Delete', volume)}{/if}
{/snippet}

<div>
  <Table caption="Volumes" columns={COLUMNS} {rows} key={(volume) => volume.id} mark={nameOf} {cell} none="Named volumes of deployed Compose files appear here." />
</div>
{#if asking?.verb === 'delete'}
  {@const { volume } = asking}
  <PlanDialog request={planOfDelete(`/volumes/${encodeURIComponent(volume.id)}`)} title="Delete the volume {nameOf(volume)}?" action="Delete volume" danger typed={volume.name} act={() => volumes.remove(volume).then(ondone)} {onclose} />
{:else if asking?.verb === 'import'}<ImportDumpDialog volume={asking.volume} {ondone} {onclose} />
{:else if asking}<BackupDialog volume={asking.volume} {targets} scheduled={asking.verb === 'schedule'} {ondone} {onclose} />{/if}

<style>
  @media (min-width: 641px) {
    div :global(td.buttons) { white-space: nowrap; }
    div :global(td.host) { min-width: 96px; }
  }
</style>

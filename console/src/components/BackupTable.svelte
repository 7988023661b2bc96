<!-- Backups, newest first, with restore and delete. -->
<script lang="ts">
  import { backupData } from '../lib/backup-data';
  import { session } from '../lib/session.svelte';
  import { bytes, number, oneLine } from '../lib/text';
  import { absolute } from '../lib/time';
  import { volumes, type Backup } from '../lib/volumes';
  import Age from './Age.svelte';
  import BackupBrowser from './BackupBrowser.svelte';
  import BackupFileDialog from './BackupFileDialog.svelte';
  import ConfirmButton from './ConfirmButton.svelte';
  import Prose from './Prose.svelte';
  import RestoreDialog from './RestoreDialog.svelte';
  import StatusMark from './StatusMark.svelte';
  import Table from './Table.svelte';

  interface Props {
    backups: Backup[];
    /** Also those of other volumes, which a restore on another host may need. */
    all?: Backup[];
    /** How many rows it shows at first. */
    first?: number;
    ondone: () => void;
  }
  const { backups, all = backups, first = 25, ondone }: Props = $props();
  const COLUMNS = [
    { id: 'volume', head: 'Volume', least: 120 }, { id: 'state', head: 'State', least: 170, fold: 1, label: '' }, { id: 'created', head: 'Started', least: 150, fold: 2 },
    { id: 'size', head: 'Size', least: 80, fold: 3, number: true }, { id: 'target', head: 'Target', least: 110, fold: 4 }, { id: 'controls', head: 'Actions', least: 250 },
  ];
  const KINDS = { dump: 'dump', base: 'base and log', restore_point: 'restore point' };
  const PAGE = 100;
  let volume = $state('');
  let shown = $derived(first);
  let restoring = $state.raw<Backup | null>(null);
  let browsing = $state.raw<Backup | null>(null);
  let fetching = $state.raw<Backup | null>(null);
  const nameOf = (backup: Backup): string => `${backup.project}/${backup.volume}`;
  const names = $derived([...new Set(backups.map(nameOf))].sort());
  const rows = $derived(backups.filter((backup) => !names.includes(volume) || nameOf(backup) === volume));
</script>

{#snippet cell(id: string, backup: Backup)}
  {#if id === 'volume'}{nameOf(backup)}<span class="detail">{backup.database ? `${backup.database} ${KINDS[backup.continuous?.kind ?? 'dump']}` : `${backup.mode} mode`}, from {backup.host}</span>
  {:else if id === 'state'}<StatusMark kind="task" word={backup.state} />{#if backup.error}<bdi class="detail"><Prose text={oneLine(backup.error, 400)} /></bdi>{/if}
    {#if backup.line === 'other_installation'}<span class="detail">Taken by another server ({oneLine(backup.installation ?? '', 60)})</span>
    {:else if backup.line === 'other_data_set'}<span class="detail">Of another data set than the one in use</span>
    {:else if backup.line === 'ahead'}<span class="detail">Newer than the data in use</span>{/if}
    {#each backup.warnings ?? [] as warning (warning)}<bdi class="detail">Warning: <Prose text={oneLine(warning, 400)} /></bdi>{/each}
  {:else if id === 'created'}<Age time={backup.created_at} /> <span class="muted">by {backup.scheduled ? 'schedule' : oneLine(backup.created_by, 60)}</span>
  {:else if id === 'size'}{backup.size_bytes === null ? '–' : bytes(backup.size_bytes)}
  {:else if id === 'target'}<span class="target" title={backup.location}>{backup.target}</span>
  {:else}
    {#if backup.restorable && !session.whyNot('operator')}<button type="button" class="button plain" aria-label="Restore {nameOf(backup)} from {absolute(backup.created_at)}" onclick={() => (restoring = backup)}>Restore</button>{/if}
    {#if backup.restorable && !backup.continuous && !session.whyNot('operator')}
      {#if backup.mode === 'dump'}<a class="button plain" href={backupData.downloadUrl(backup.id)} download aria-label="Download backup {backup.id}">Download</a>
      {:else}<button type="button" class="button plain" aria-label="Files of backup {backup.id}" onclick={() => (browsing = backup)}>Files</button>{/if}
    {/if}
    <ConfirmButton
      label="Test" look="plain" name="Test backup {backup.id}" offered={backup.state === 'succeeded' && backup.continuous?.kind !== 'restore_point' && !session.whyNot('operator')}
      title="Test this backup?" action="Start restore test" act={() => volumes.testRestore(backup).then(ondone)}>
      <p>The backup of {nameOf(backup)} from {absolute(backup.created_at)} is restored into an isolated copy of its service and checked there. The running service is not affected.</p>
    </ConfirmButton>
    {#if backup.state === 'succeeded' && backup.location && !backup.continuous && !backup.snapshot && !session.whyNot('admin')}<button type="button" class="button plain" aria-label="Get file of backup {backup.id}" onclick={() => (fetching = backup)}>Get file</button>{/if}
    <ConfirmButton
      label="Delete" look="plain danger" name="Delete backup {backup.id}" offered={backup.state !== 'deleting' && !session.whyNot('admin')}
      title="Delete this backup?" action="Delete backup" danger typed={backup.volume} act={() => volumes.removeBackup(backup).then(ondone)}>
      <p>The backup of {nameOf(backup)} from {absolute(backup.created_at)} is {backup.state === 'running' ? 'cancelled' : backup.size_bytes === null ? 'deleted' : `moved to the trash, which later deletes it from ${backup.target}`}.</p>
    </ConfirmButton>
  {/if}
{/snippet}

{#if names.length > 1}
  <label class="small">Volume <select class="field" bind:value={volume}><option value="">all</option>{#each names as name (name)}<option>{name}</option>{/each}</select></label>
{/if}
<Table caption="Backups" columns={COLUMNS} rows={rows.slice(0, shown)} key={(backup) => backup.id} {cell} has={(id, backup) => id !== 'size' || backup.size_bytes !== null} none="No backups yet" />
{#if rows.length > shown}<p class="fields"><button type="button" class="button plain" onclick={() => (shown += PAGE)}>Show more ({number(rows.length - shown)} left)</button></p>{/if}

{#if restoring}<RestoreDialog backup={restoring} {all} {ondone} onclose={() => (restoring = null)} />{/if}
{#if browsing}<BackupBrowser backup={browsing} {ondone} onclose={() => (browsing = null)} />{/if}
{#if fetching}<BackupFileDialog backup={fetching} onclose={() => (fetching = null)} />{/if}

<style>
  /* A long error must not squeeze the name into pieces. */
  .target { display: inline-block; min-width: 8ch; }
</style>

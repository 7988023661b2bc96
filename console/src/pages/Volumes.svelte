<!-- Volumes with their backup schedules, backups, restores and backup targets. -->
<script lang="ts">
  import Age from '../components/Age.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import BackupDialog from '../components/BackupDialog.svelte';
  import BackupTable from '../components/BackupTable.svelte';
  import BackupTargets from '../components/BackupTargets.svelte';
  import ConditionNotes from '../components/ConditionNotes.svelte';
  import HostLink from '../components/HostLink.svelte';
  import LogTimeline from '../components/LogTimeline.svelte';
  import PlanDialog from '../components/PlanDialog.svelte';
  import Fault from '../components/Fault.svelte';
  import Notice from '../components/Notice.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import RestorePoints from '../components/RestorePoints.svelte';
  import RestoreTestTable from '../components/RestoreTestTable.svelte';
  import Section from '../components/Section.svelte';
  import StatusMark from '../components/StatusMark.svelte';
  import Table from '../components/Table.svelte';
  import TrashTable from '../components/TrashTable.svelte';
  import { planOfDelete } from '../lib/plans';
  import { api } from '../lib/api';
  import { inScope } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl } from '../lib/shell';
  import { count, number, oneLine } from '../lib/text';
  import { retentionWords, volumes, type Restore, type Volume } from '../lib/volumes';
  import { Watched } from '../lib/watched.svelte';

  const COLUMNS = [
    { id: 'name', head: 'Volume', least: 130 }, { id: 'host', head: 'Host', least: 130, fold: 2 }, { id: 'last', head: 'Last backup', least: 150, fold: 1 },
    { id: 'schedule', head: 'Schedule', least: 200, fold: 3 }, { id: 'controls', head: 'Actions', least: 160, class: 'buttons' },
  ];
  const RESTORES = [{ id: 'name', head: 'Volumes', least: 130 }, { id: 'state', head: 'State', least: 160 }, { id: 'host', head: 'Host', least: 100, fold: 2 }, { id: 'created', head: 'Started', least: 150, fold: 1 }];
  const watched = new Watched(() => Promise.all([volumes.list(), volumes.backups(), volumes.restores(), volumes.targets(), volumes.restoreTests()]));
  $effect(() => watched.follow('projects', 'hosts'));
  const ondone = (): void => watched.soon();
  let asking = $state.raw<{ verb: 'backup' | 'schedule' | 'delete'; volume: Volume } | null>(null);
  const onclose = (): void => void (asking = null);
  const nameOf = (volume: Volume): string => `${volume.project}/${volume.name}`;
  const isUsed = ({ state }: Volume): boolean => state === 'in_use';

  function summary(all: Volume[]): string {
    const unprotected = all.filter(({ state, last_success_at }) => state === 'in_use' && !last_success_at).length;
    return all.length === 0 ? 'No volumes yet' : `${count(all.length, 'volume')}${unprotected ? `; ${number(unprotected)} in use without a backup` : ''}.`;
  }
</script>

{#snippet action(verb: 'backup' | 'schedule' | 'delete', label: string, volume: Volume)}
  <button type="button" class="button plain" class:danger={verb === 'delete'} aria-label="{label} {nameOf(volume)}" onclick={() => (asking = { verb, volume })}>{label}</button>
{/snippet}

{#snippet cell(id: string, volume: Volume)}
  {#if id === 'name'}<strong>{nameOf(volume)}</strong><span class="detail">{volume.state === 'in_use' ? `used by ${volume.services.join(', ')}` : volume.state}</span><ConditionNotes conditions={volume.conditions} />
  {:else if id === 'host'}<HostLink name={volume.host} /> {#if !volume.host_online}<StatusMark kind="host" word="offline" />{/if}
  {:else if id === 'last'}
    <Age time={volume.last_success_at} />
    {#if volume.last_backup && volume.last_backup.state !== 'succeeded'}<StatusMark kind="task" word={volume.last_backup.state} text="latest: {volume.last_backup.state}" />{/if}
    {#if volume.last_restored_at}<span class="detail">last restored <Age time={volume.last_restored_at} /></span>{:else if volume.last_success_at}<span class="detail">never restored</span>{/if}
  {:else if id === 'schedule'}
    {#if volume.schedule}
      {volume.schedule.continuous ? 'continuous, bases ' : ''}<code>{volume.schedule.cron}</code> {volume.schedule.time_zone}
      <span class="detail">next <Age time={volume.schedule.next_at} />; keeps {retentionWords(volume.schedule.retention)}</span>
      {#if volume.schedule.declared_by}<span class="detail">from x-muster.backup of {volume.schedule.declared_by}</span>{/if}
      {#each volume.schedule.warnings ?? [] as warning (warning)}<bdi class="detail">Warning: {oneLine(warning, 400)}</bdi>{/each}
    {:else if volume.conditions?.some(({ reason }) => reason === 'no_backup')}
      <span class="warn">none, and it is a database</span><span class="detail">Add <code>backup: daily</code> to the service's <code>x-muster</code>.</span>
    {:else}<span class="muted">none</span>{/if}
  {:else if volume.state === 'in_use' && !session.whyNot('operator')}{@render action('backup', 'Back up', volume)} {@render action('schedule', 'Schedule', volume)}
  {:else if (volume.state === 'unused' || volume.state === 'replaced') && !session.whyNot('admin')}{@render action('delete', 'Delete', volume)}{/if}
{/snippet}

{#snippet restoreCell(id: string, restore: Restore)}
  {#if id === 'name'}{restore.volumes.map((name) => `${restore.project}/${name}`).join(', ')}
  {:else if id === 'state'}<StatusMark kind="task" word={restore.state} />{#if restore.error}<bdi class="detail">{oneLine(restore.error, 400)}</bdi>{/if}
  {:else if id === 'host'}{restore.host}
  {:else}<Age time={restore.created_at} /> <span class="muted">by {oneLine(restore.created_by, 60)}</span>{/if}
{/snippet}

<svelte:head><title>Volumes · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="Volumes" summary={watched.value && summary(watched.value[0].items.filter(inScope))} />
  <Fault what="Could not load volumes" error={watched.error} />
  {#if watched.value}
    {@const all = watched.value[0].items.filter(inScope)}
    {@const backups = watched.value[1].filter(inScope)}
    {@const restores = watched.value[2].filter(inScope)}
    {@const targets = watched.value[3]}
    {@const tests = watched.value[4].filter(inScope)}
    {#if watched.value[0].key_needs_export}
      <Notice tone="warn" title="Export the backup key"><p>If this server is lost, no backup can be read without it. An admin can export it under Backup targets.</p></Notice>
    {/if}
    {#if backups.length > 0 && all.some(isUsed)}<RestorePoints volumes={all.filter(isUsed)} {backups} />{/if}
    {#each all.filter((one) => one.restorable_periods?.length) as volume (volume.id)}<LogTimeline {volume} {backups} {ondone} />{/each}
    <Table caption="Volumes" columns={COLUMNS} rows={all} key={(volume) => volume.id} mark={nameOf} {cell} none="Named volumes of deployed Compose files appear here." />
    {#if restores.length > 0}<Section title="Recent restores"><Table caption="Restores" columns={RESTORES} rows={restores.slice(0, 5)} key={(restore) => restore.id} cell={restoreCell} /></Section>{/if}
    {#if tests.length > 0}<Section title="Recent restore tests"><RestoreTestTable tests={tests.slice(0, 5)} /></Section>{/if}
    <Section title="Backups" aside="encrypted, and verified at the target"><BackupTable {backups} {ondone} /></Section>
    <Section title="Trash" folded aside="deleted volumes, backups and projects"><TrashTable /></Section>
    <Section title="Backup targets" folded={!watched.value[0].key_needs_export}><BackupTargets {targets} {ondone} /></Section>
    {#if asking?.verb === 'delete'}
      {@const { volume } = asking}
      <PlanDialog request={planOfDelete(`/volumes/${encodeURIComponent(volume.id)}`)} title="Delete the volume {nameOf(volume)}?" action="Delete volume" danger typed={volume.name} act={() => volumes.remove(volume).then(ondone)} {onclose} />
    {:else if asking}<BackupDialog volume={asking.volume} {targets} scheduled={asking.verb === 'schedule'} {ondone} {onclose} />{/if}
  {/if}
  <AsCommand command="muster volumes list" call={curl(window.location.origin, `${api.base}/volumes`)} more={[{ name: 'back up', text: 'muster volumes backup PROJECT/VOLUME' }, { name: 'backups', text: 'muster volumes backups' }]} />
</div>

<style>
  @media (min-width: 641px) {
    .page :global(td.buttons) { white-space: nowrap; }
  }
</style>

<!-- Backs up a volume now, or sets its backup schedule. Both choose a target and a consistency mode. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { cleanOptions, volumes, type BackupOptions, type Retention, type Schedule, type Target, type Volume } from '../lib/volumes';
  import ConfirmDialog from './ConfirmDialog.svelte';

  interface Props {
    volume: Volume;
    targets: Target[];
    scheduled: boolean;
    ondone: () => void;
    onclose: () => void;
  }
  const { volume, targets, scheduled, ondone, onclose }: Props = $props();
  const MODES = {
    stop: 'Containers that mount the volume are stopped while its files are copied.',
    live: 'Files are copied while containers run. The copy of a database other than SQLite may be inconsistent.',
    dump: "A command runs in the service's container, and its output is saved.",
  };
  const PERIODS = { last: 'Keep last', daily: 'Daily', weekly: 'Weekly', monthly: 'Monthly' };
  const old = untrack(() => volume.schedule);
  const policy = untrack(() => volume.policy);
  const options = $state<BackupOptions>({ ...policy?.options });
  const retention = $state<Retention>({ last: 0, daily: 0, weekly: 0, monthly: 0, ...policy?.retention });
  let cron = $state(policy?.cron ?? '');
  let zone = $state(old?.time_zone ?? Intl.DateTimeFormat().resolvedOptions().timeZone);
  let testCron = $state(policy?.restore_test?.cron ?? '');
  let check = $state(policy?.restore_test?.check ?? '');
  let continuous = $state(untrack(() => scheduled) && Boolean(old?.continuous));
  let enabled = $state(true);
  const canBeContinuous = $derived(volume.supports_continuous || old?.continuous);
  const name = $derived(`${volume.project}/${volume.name}`);
  /** The server keeps what a request leaves out, so an emptied field would change nothing. */
  const why = $derived.by(() => {
    if (!scheduled || !enabled || !old) return null;
    const remedy = old.declared_by ? 'change `x-muster.backup`' : 'remove the schedule and set it again';
    if (!continuous && options.mode === 'dump' && old.options.dump_command && !options.dump_command) return `Saving cannot remove the dump command. To do that, ${remedy}.`;
    return null;
  });

  /** What is not named keeps following the policy: the target a later bucket, and the mode what the host finds. */
  function changedOptions(): BackupOptions {
    const { mode, target, ...commands } = cleanOptions(options);
    return { ...commands, ...(mode !== policy?.options.mode && { mode }), ...(target !== policy?.options.target && { target }) };
  }

  function schedule(): Schedule {
    const common = { time_zone: zone, retention, restore_test: { cron: testCron || 'off', check: check || null } };
    if (continuous) return { ...common, cron: 'continuous', base_schedule: cron, options: { target: options.target } };
    return { ...common, cron, options: changedOptions() };
  }

  async function act(): Promise<void> {
    if (!scheduled) await volumes.backUp(volume, changedOptions());
    else if (enabled) await volumes.schedule(volume, schedule());
    else await volumes.unschedule(volume);
    ondone();
  }
</script>

<ConfirmDialog title={scheduled ? `Backup schedule of ${name}` : `Back up ${name}`} action={!scheduled ? 'Back up' : enabled ? 'Save schedule' : 'Remove schedule'} {why} {act} {onclose}>
  {#if scheduled && old?.declared_by}<p class="muted">This schedule comes from x-muster.backup of {old.declared_by}. One that you save here takes precedence until you remove it.</p>
  {:else if scheduled && old?.by_default}<p class="muted">This is the default schedule. To end the backups, set x-muster.backup of its service to false.</p>
  {:else if scheduled && old}<label><input type="checkbox" data-consent bind:checked={enabled} /> Back up on a schedule</label>{/if}
  {#if enabled}
    {#if scheduled}
      <label><input type="checkbox" bind:checked={continuous} disabled={!canBeContinuous} /> Continuous: restore to any second</label>
      {#if continuous}<p class="muted">The write-ahead log is stored every 30 seconds. A base backup is taken at once, and then on this schedule. The database does not restart.</p>
      {:else if old?.continuous}<p class="warn">The continuous backup ends. The times until now stay restorable.</p>
      {:else if !canBeContinuous}<p class="muted">That needs PostgreSQL 13 or newer, alone in its volume.</p>{/if}
      <div class="row">
        <label>Cron expression <input class="field mono" required bind:value={cron} spellcheck="false" /></label>
        <label>Time zone <input class="field" required bind:value={zone} spellcheck="false" /></label>
      </div>
      <div class="row">
        {#each Object.entries(PERIODS) as [period, label] (period)}<label>{label} <input class="field" type="number" min="0" required bind:value={retention[period as keyof Retention]} /></label>{/each}
      </div>
      <div class="row">
        <label>Restore test <input class="field mono" bind:value={testCron} placeholder="never; or weekly" spellcheck="false" /></label>
        <label>Check command <input class="field mono" disabled={!testCron} bind:value={check} placeholder={volume.database ? 'reads every table' : 'optional'} spellcheck="false" /></label>
      </div>
    {/if}
    <div class="row">
      <label>Target <select class="field" bind:value={options.target}>{#each targets as target (target.name)}<option>{target.name}</option>{/each}</select></label>
      {#if !continuous}<label>Consistency <select class="field" bind:value={options.mode}>{#each Object.keys(MODES) as mode (mode)}<option>{mode}</option>{/each}</select></label>{/if}
    </div>
    {#if !continuous}<p class="muted">{MODES[options.mode ?? 'stop']}</p>{/if}
    {#if !continuous && options.mode === 'dump'}
      <label>Dump command <input class="field mono" required={!volume.database} bind:value={options.dump_command} placeholder={volume.database ? `automatic for ${volume.database}` : 'pg_dumpall -U postgres'} spellcheck="false" /></label>
      <label>Restore command <input class="field mono" required={!volume.database} bind:value={options.restore_command} placeholder={volume.database ? `automatic for ${volume.database}` : 'psql -U postgres'} spellcheck="false" /></label>
      {#if volume.services.length > 1 && options.dump_command}
        <label>Service <select class="field" required bind:value={options.service}>{#each volume.services as service (service)}<option>{service}</option>{/each}</select></label>
      {/if}
    {/if}
  {:else}<p class="muted">Existing backups are kept.</p>{/if}
</ConfirmDialog>

<style>
  .row { display: grid; grid-auto-flow: column; grid-auto-columns: minmax(0, 1fr); gap: var(--u3); }
</style>

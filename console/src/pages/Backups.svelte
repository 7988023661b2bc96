<!-- Volumes and their backups, the bucket and the recovery file, restores and the trash. -->
<script lang="ts">
  import AsCommand from '../components/AsCommand.svelte';
  import BackupTable from '../components/BackupTable.svelte';
  import BackupTargets from '../components/BackupTargets.svelte';
  import Fault from '../components/Fault.svelte';
  import LogTimeline from '../components/LogTimeline.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import ProjectTimeline from '../components/ProjectTimeline.svelte';
  import RecoveryFile from '../components/RecoveryFile.svelte';
  import RestoreTable from '../components/RestoreTable.svelte';
  import RestoreTestTable from '../components/RestoreTestTable.svelte';
  import Section from '../components/Section.svelte';
  import TrashTable from '../components/TrashTable.svelte';
  import VolumeTable from '../components/VolumeTable.svelte';
  import { api } from '../lib/api';
  import { attentionWords, concernTone } from '../lib/conditions';
  import { inScope } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl } from '../lib/shell';
  import { count, number } from '../lib/text';
  import { isUsed, volumes, type Volume } from '../lib/volumes';
  import { Watched } from '../lib/watched.svelte';

  const TIMELINES = 3;

  async function read() {
    const isServerAdmin = !session.scope && !session.whyNot('admin');
    const [list, backups, points, restores, targets, tests, server] = await Promise.all([
      volumes.list(), volumes.backups(), volumes.points(), volumes.restores(), volumes.targets(), volumes.restoreTests(), isServerAdmin ? volumes.serverBackup() : null,
    ]);
    return { list, backups, points, restores, targets, tests, server };
  }
  const watched = new Watched(read);
  $effect(() => watched.follow('projects', 'hosts'));
  const ondone = () => watched.now();

  function summary(all: Volume[]): string {
    const unprotected = all.filter((volume) => isUsed(volume) && !volume.last_success_at).length;
    const parts = [count(all.length, 'volume'), unprotected > 0 && `${number(unprotected)} in use without a backup`, attentionWords(all)];
    return all.length === 0 ? 'No volumes yet' : `${parts.filter(Boolean).join('; ')}.`;
  }
</script>

<svelte:head><title>Backups · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="Backups" summary={watched.value && summary(watched.value.list.items.filter(inScope))} tone={concernTone(watched.value?.list.items.filter(inScope) ?? [])} />
  <Fault what="Could not load backups" error={watched.error} />
  {#if watched.value}
    {@const { list, points, targets, server } = watched.value}
    {@const all = list.items.filter(inScope)}
    {@const backups = watched.value.backups.filter(inScope)}
    {@const restores = watched.value.restores.filter(inScope)}
    {@const tests = watched.value.tests.filter(inScope)}
    {@const projects = [...new Set(points.filter(inScope).map(({ project }) => project))]}
    {#each projects.slice(0, TIMELINES) as project (project)}<ProjectTimeline {project} points={points.filter((point) => point.project === project)} {ondone} />{/each}
    {#if projects.length > TIMELINES}
      <p class="fields">More timelines: {#each projects.slice(TIMELINES) as project (project)}<a href="/backups?project={encodeURIComponent(project)}">{project}</a>{/each}</p>
    {/if}
    {#each all.filter((one) => one.restorable_periods?.length) as volume (volume.id)}<LogTimeline {volume} {backups} {ondone} />{/each}
    <Section title="Volumes"><VolumeTable rows={all} {targets} {ondone} /></Section>
    <div class="two">
      <div><Section title="Buckets" aside="the targets that store backups"><BackupTargets {targets} {ondone} /></Section></div>
      <div class="rail"><Section title="Recovery file"><RecoveryFile {server} {ondone} /></Section></div>
    </div>
    {#if restores.length > 0}<Section title="Recent restores"><RestoreTable restores={restores.slice(0, 5)} {ondone} /></Section>{/if}
    {#if tests.length > 0}<Section title="Recent restore tests"><RestoreTestTable tests={tests.slice(0, 5)} /></Section>{/if}
    <Section title="History" aside="encrypted, and verified at the target"><BackupTable {backups} {ondone} /></Section>
    <Section title="Trash" folded aside="deleted volumes, backups and projects"><TrashTable /></Section>
  {/if}
  <AsCommand
    command="muster backups list" call={curl(window.location.origin, `${api.base}/backups`)}
    more={[{ name: 'back up', text: 'muster backups create PROJECT/VOLUME' }, { name: 'volumes', text: 'muster volumes list' }]} />
</div>

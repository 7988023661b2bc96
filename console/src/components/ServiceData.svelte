<!-- The volumes that a service mounts, what would be lost with them, and their backups. Nothing for a stateless service. -->
<script lang="ts">
  import { isUsed, volumes } from '../lib/volumes';
  import { Watched } from '../lib/watched.svelte';
  import BackupTable from './BackupTable.svelte';
  import Fault from './Fault.svelte';
  import LogTimeline from './LogTimeline.svelte';
  import RestoreTable from './RestoreTable.svelte';
  import RestoreTestTable from './RestoreTestTable.svelte';
  import Section from './Section.svelte';
  import VolumeTable from './VolumeTable.svelte';

  const { project, service }: { project: string; service: string } = $props();
  const RECENT = 3;

  async function read() {
    const mounted = (await volumes.list(project)).items.filter((volume) => isUsed(volume) && volume.services.includes(service));
    if (mounted.length === 0) return null;
    const [backups, restores, targets] = await Promise.all([volumes.backups(project), volumes.restores(project), volumes.targets()]);
    const isMounted = (name: string): boolean => mounted.some((volume) => volume.name === name);
    return {
      mounted, targets,
      projectBackups: backups,
      backups: backups.filter((backup) => isMounted(backup.volume)),
      restores: restores.filter((restore) => restore.volumes.some(isMounted)),
      // Copies of a volume on several hosts share their last test.
      tests: [...new Map(mounted.map((volume) => [volume.name, volume.last_restore_test])).values()].flatMap((test) => test ?? []),
    };
  }
  const watched = new Watched(read, { gapMs: 1000 });
  $effect(() => watched.follow(['projects', project], 'hosts'));
  const ondone = (): void => watched.soon();
</script>

<Fault what="Could not load volumes" error={watched.error} />
{#if watched.value}
  {@const { mounted, targets, projectBackups, backups, restores, tests } = watched.value}
  <Section title="Data"><VolumeTable rows={mounted} {targets} {ondone} /></Section>
  {#each mounted.filter((volume) => volume.restorable_periods?.length) as volume (volume.id)}<LogTimeline {volume} {backups} {ondone} />{/each}
  {#if backups.length > 0}
    <Section title="Backups">
      <BackupTable {backups} all={projectBackups} first={RECENT} {ondone} />
      {#if backups.every(({ target }) => target === 'server')}<p class="fields">They are only on the server's disk, and would be lost with it. <a href="/backups">View buckets</a></p>{/if}
    </Section>
  {/if}
  {#if restores.length > 0}<Section title="Recent restores"><RestoreTable restores={restores.slice(0, RECENT)} {ondone} /></Section>{/if}
  {#if tests.length > 0}<Section title="Last restore test"><RestoreTestTable {tests} /></Section>{/if}
{/if}

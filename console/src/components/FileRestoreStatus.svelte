<!-- Follows the restore of one file to its end, and names the way back. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { backupData, type FileRestore } from '../lib/backup-data';
  import { visible } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import Fault from './Fault.svelte';
  import Notice from './Notice.svelte';

  const { started, ondone }: { started: FileRestore; ondone: () => void } = $props();
  const watched = new Watched(() => backupData.fileRestore(started.id), { repeatMs: 1000 });
  const restore = $derived(watched.value ?? started);
  const hasEnded = $derived(restore.state === 'succeeded' || restore.state === 'failed');
  const TITLES = { saving: 'Backing up the volume before restoring', restoring: 'Restoring', succeeded: 'Restored', failed: 'Could not restore' };
  $effect(() => (hasEnded ? untrack(ondone) : watched.follow()));
</script>

<Notice tone={restore.error ? 'bad' : 'info'} title="{TITLES[restore.state]} {visible(restore.path)}">
  {#if restore.error}<p><bdi>{visible(restore.error)}</bdi></p>{/if}
  {#if hasEnded && restore.previous_backup}<p>The backup <code>{restore.previous_backup}</code> has the volume's files from just before.</p>{/if}
</Notice>
<Fault what="Could not follow the restore" error={watched.error} />

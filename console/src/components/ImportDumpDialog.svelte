<!-- Uploads a dump from another server, shows the plan of its restore, and starts that. Closing it discards the dump. -->
<script lang="ts">
  import { backupData, type Import } from '../lib/backup-data';
  import { planOf } from '../lib/plans';
  import { visible } from '../lib/text';
  import { volumes, type Volume } from '../lib/volumes';
  import Dialog from './Dialog.svelte';
  import Form from './Form.svelte';
  import ManualLink from './ManualLink.svelte';
  import PlanDialog from './PlanDialog.svelte';

  const { volume, ondone, onclose }: { volume: Volume; ondone: () => void; onclose: () => void } = $props();
  const name = $derived(`${volume.project}/${volume.name}`);
  let file = $state.raw<File>();
  let database = $state('');
  let source = $state('');
  let progress = $state<number | null>(null);
  let uploaded = $state.raw<Import | null>(null);
  let unused: string | null = null;
  const cancel = new AbortController();
  $effect(() => () => {
    cancel.abort();
    if (unused) backupData.discard(unused);
  });

  async function upload(): Promise<void> {
    if (!file) return;
    const request = { project: volume.project, volume: volume.name, database: database.trim() || undefined, source_database: source.trim() || undefined };
    uploaded = await backupData.upload(request, file, { signal: cancel.signal, onprogress: (share) => (progress = share) }).finally(() => (progress = null));
    unused = uploaded.id;
  }

  async function load(id: string): Promise<void> {
    await volumes.restore({ backups: [id] });
    unused = null;
    ondone();
  }
</script>

{#if uploaded}
  {@const { id, databases } = uploaded}
  <PlanDialog request={planOf('/restores', { backups: [id] })} title="Replace the database in {name}?" action="Load dump" danger act={() => load(id)} {onclose}>
    {#each databases as one (one.source)}
      <p>{one.source ? `The dump's database ${visible(one.source)}` : 'The dump'} is loaded as {visible(one.target)}.</p>
    {/each}
  </PlanDialog>
{:else}
  <Dialog title="Import a dump into {name}" {onclose}>
    <Form name={null} action="Upload and check" what="Could not import this file" look="primary" act={upload}>
      <label>Dump of {volume.database}, compressed or not <input type="file" required onchange={(event) => (file = event.currentTarget.files?.[0])} /></label>
      <label>Load it into the database <input class="field" placeholder="the one that the app uses" spellcheck="false" bind:value={database} /></label>
      <label>Its name in the dump <input class="field" placeholder="only if the dump has several" spellcheck="false" bind:value={source} /></label>
      <p class="muted">Nothing changes until you confirm the plan. <ManualLink to="guide/data#load-a-dump-from-another-server" /></p>
      {#if progress !== null}<label>Uploading, {Math.round(progress * 100)} % <progress value={progress}></progress></label>{/if}
    </Form>
  </Dialog>
{/if}

<!-- Uploads one file of a package version, with progress. Closing the dialog cancels the upload. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { packages, type Package, type Upload } from '../lib/packages';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import PackageSigner from './PackageSigner.svelte';

  interface Props {
    /** The package to add to; omit it to create one. */
    existing?: Package;
    /** The values that a new package starts with. */
    suggested?: Partial<Upload>;
    ondone: (name: string) => void;
    onclose: () => void;
  }
  const { existing, suggested, ondone, onclose }: Props = $props();
  const MAX_FILE_BYTES = 4 * 2 ** 30;
  const MAX_SIGNATURE_BYTES = 32 * 1024;
  const form = $state<Upload>(untrack(() => ({ name: existing?.name ?? '', type: existing?.type ?? 'top-level', version: '', platform: '', ...suggested })));
  let file = $state.raw<File>();
  let signature = $state.raw<File>();
  let secret = $state<string>();
  let progress = $state<number | null>(null);
  const cancel = new AbortController();
  $effect(() => () => cancel.abort());
  const why = $derived.by(() => {
    if (file && file.size > MAX_FILE_BYTES) return 'The file is larger than 4 GiB.';
    return signature && signature.size > MAX_SIGNATURE_BYTES ? 'The signature is too large: the limit is 32 KiB.' : null;
  });

  async function upload(): Promise<void> {
    if (!file) return;
    await packages.upload(form, file, signature ?? secret, { signal: cancel.signal, onprogress: (share) => (progress = share) }).finally(() => (progress = null));
    ondone(form.name);
  }
</script>

<ConfirmDialog title={existing ? `Upload to ${existing.name}` : 'Upload package'} action="Upload" act={upload} {why} {onclose}>
  {#if !existing}
    <label>Name <input class="field" required bind:value={form.name} /></label>
    <label>Type
      <select class="field" bind:value={form.type}><option value="top-level">top-level (the agent itself)</option><option value="addon">addon</option></select>
    </label>
  {/if}
  <label>Version <input class="field" required placeholder="1.2.0" bind:value={form.version} /></label>
  <label>Platform <input class="field" placeholder="any, or such as linux/amd64" bind:value={form.platform} /></label>
  <label>File <input type="file" required onchange={(event) => (file = event.currentTarget.files?.[0])} /></label>
  <label>Signature (minisign) <input type="file" onchange={(event) => (signature = event.currentTarget.files?.[0])} /></label>
  {#if !signature}<PackageSigner bind:secret />{/if}
  <p class="muted">Agents that verify signatures reject unsigned packages. Uploading does not start a rollout.</p>
  {#if progress !== null}<label>Uploading, {Math.round(progress * 100)} % <progress value={progress}></progress></label>{/if}
</ConfirmDialog>

<!-- What brings back a lost server: its own backups, the recovery file and the backup key. -->
<script lang="ts">
  import { download } from '../lib/export';
  import { oneLine } from '../lib/text';
  import { volumes, type ServerBackup } from '../lib/volumes';
  import Age from './Age.svelte';
  import CodeView from './CodeView.svelte';
  import ConfirmButton from './ConfirmButton.svelte';
  import CopyButton from './CopyButton.svelte';
  import Notice from './Notice.svelte';
  import Prose from './Prose.svelte';

  interface Props {
    /** Null for a user who may not read it. */
    server: ServerBackup | null;
    ondone: () => void;
  }
  const { server, ondone }: Props = $props();
  const FILE_NAME = 'muster-recovery.txt';
  let key = $state<string | null>(null);
  let file = $state<string | null>(null);

  async function exportKey(): Promise<void> {
    key = await volumes.exportKey();
    ondone();
  }

  async function downloadFile(): Promise<void> {
    file = await volumes.recoveryFile();
    download(FILE_NAME, 'text/plain', file);
    ondone();
  }
</script>

<div class="recovery">
  <p>With this file and one of the server's backups, <code>muster recover</code> brings back a lost server.</p>
  {#if server}
    {#if server.target}<p>Last backup of this server to {server.target}: <Age time={server.taken_at} />{server.pending ? '; one is running' : ''}.</p>{/if}
    {#each server.copies ?? [] as { host, taken_at, complete } (host)}
      <p>On <bdi>{host ?? 'its own disk'}</bdi>: <Age time={taken_at} />{complete ? '' : '; no room for all images and packages'}.</p>
    {/each}
    {#if server.error}<Notice title="The server's last backup failed"><bdi><Prose text={oneLine(server.error, 400)} /></bdi></Notice>{/if}
  {/if}
  {#if file}
    <Notice tone="info" title="Keep {FILE_NAME} away from this server">
      <p>Check it with <code>muster recover {FILE_NAME} --dry-run</code>.</p>
      <p class="fields"><CopyButton text={file} what="the recovery file" /> <button type="button" class="button" onclick={() => (file = null)}>Done</button></p>
    </Notice>
  {/if}
  {#if key}
    <Notice tone="warn" title="Backup key">
      <p>Store it away from this server. It decrypts every backup.</p>
      <CodeView text={key} name="age identity" numbers={false} />
      <button type="button" class="button" onclick={() => (key = null)}>Done</button>
    </Notice>
  {/if}
</div>
<div class="fields">
  <ConfirmButton
    label="Download recovery file" why={server ? null : 'Requires an admin without a scope.'}
    title="Download the recovery file?" action="Download" command="muster backups recovery-file > {FILE_NAME}" act={downloadFile}>
    <p>It opens every backup and secret. The download is recorded in the audit log.</p>
  </ConfirmButton>
  <ConfirmButton label="Export backup key" offered={server !== null} title="Export the backup key?" action="Show key" act={exportKey}>
    <p>With this age identity, backups can be decrypted without Muster. The export is recorded in the audit log.</p>
  </ConfirmButton>
</div>

<style>
  .recovery { display: grid; grid-template-columns: minmax(0, 1fr); gap: var(--u2); font-size: var(--size); }
</style>

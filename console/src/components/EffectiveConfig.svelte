<!-- The configuration an agent runs, file by file. Secrets were masked by the server before it got here. -->
<script lang="ts">
  import type { ConfigFile } from '../lib/api';
  import { count, visible } from '../lib/text';
  import CodeView from './CodeView.svelte';

  const { files }: { files: ConfigFile[] } = $props();

  /** Many agents report a single file without a name. */
  const nameOf = (file: ConfigFile): string => (file.name === '' ? 'unnamed file' : visible(file.name));
  const bytes = (file: ConfigFile): number => Math.floor((file.body.replace(/=+$/, '').length * 3) / 4);
</script>

{#each files as file (file.name)}
  <div class="file">
    <h3 class="mono"><bdi>{nameOf(file)}</bdi></h3>
    <span class="muted small">{visible(file.content_type || 'no content type')}</span>
    {#if file.redacted}<span class="small masked">secrets are masked; the agent has the real values</span>{/if}
    {#if file.encoding === 'base64'}
      <p class="muted">Binary file: {count(bytes(file), 'byte')}.</p>
    {:else if file.body === ''}
      <p class="muted">The file is empty.</p>
    {:else}
      <CodeView text={file.body} name={nameOf(file)} />
    {/if}
  </div>
{:else}
  <p class="muted">The agent reports no configuration files.</p>
{/each}

<style>
  .file { margin-bottom: var(--u3); font-size: var(--size); }
  h3 { display: inline; margin-right: var(--u2); }
  .masked { color: var(--warn); margin-left: var(--u2); }
</style>

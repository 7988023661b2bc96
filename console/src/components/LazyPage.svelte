<!-- A page or part whose script is fetched when it is first shown. A tab that outlived an upgrade of the server asks for a script
     that is gone: that is said, with what to do. -->
<script lang="ts" module>
  import type { Component } from 'svelte';

  export type Load = () => Promise<{ default: Component<any> }>;
</script>

<script lang="ts">
  import Notice from './Notice.svelte';

  const { load, props = {} }: { load: Load; props?: Record<string, unknown> } = $props();
  const loading = $derived(load());
</script>

{#await loading}
  <p class="muted" role="status">Loading</p>
{:then { default: Page }}
  <Page {...props} />
{:catch cause}
  <Notice tone="bad" title="This page could not be loaded." raw={String(cause)}>
    The server is unreachable or was upgraded after this tab was opened.
    <button type="button" class="button" onclick={() => window.location.reload()}>Reload</button>
  </Notice>
{/await}

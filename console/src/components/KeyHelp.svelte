<!-- The list of keys, opened by "?". -->
<script lang="ts">
  import { KEYS } from '../lib/keys';
  import Dialog from './Dialog.svelte';

  const { onclose }: { onclose: () => void } = $props();
</script>

<Dialog title="Keyboard shortcuts" {onclose}>
  <dl>
    {#each KEYS as { keys, does } (keys)}
      <dt>{#each keys.split(' ') as key (key)}<kbd>{key}</kbd>{/each}</dt>
      <dd>{does}</dd>
    {/each}
  </dl>
</Dialog>

<style>
  dl { display: grid; grid-template-columns: max-content 1fr; gap: var(--u2) var(--u4); font-size: var(--size); }
  kbd {
    display: inline-block; min-width: 24px; margin-right: var(--u1); padding: 0 6px; text-align: center;
    border: 1px solid var(--line-control); border-radius: 3px; font: var(--size-small)/20px var(--font-code);
  }
</style>

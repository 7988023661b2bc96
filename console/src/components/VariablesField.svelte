<!-- The field for variables, which takes the text of a .env file. -->
<script lang="ts">
  import { visible } from '../lib/text';
  import Prose from './Prose.svelte';

  let { text = $bindable(), error, rows }: { text: string; error: string | null; rows: number } = $props();
  const id = $props.id();
</script>

<div>
  <label for={id}>Variables</label>
  <textarea
    {id} class="field mono" {rows} bind:value={text} data-secret placeholder="NAME=value" aria-invalid={error !== null} aria-describedby="{id}-help"
    autocomplete="off" autocapitalize="none" spellcheck="false"></textarea>
  <p id="{id}-help" class="small {error ? 'error' : 'muted'}" aria-live="polite"><Prose text={visible(error ?? 'One per line, or paste a .env file.')} /></p>
</div>

<style>
  div { display: grid; grid-template-columns: minmax(0, 1fr); gap: var(--u1); }
  textarea { resize: vertical; }
  .error { color: var(--bad); }
</style>

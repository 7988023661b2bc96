<!-- A button that explains itself when it is off: the reason stands beside it and belongs to it. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import Prose from './Prose.svelte';

  interface Props {
    /** Why it cannot be pressed; null when it can, and empty if a field's label has said why. */
    why?: string | null;
    look?: '' | 'primary' | 'danger' | 'plain' | 'plain danger';
    /** Its accessible name, if the text needs its row to be understood: "Remove web". */
    name?: string;
    busy?: boolean;
    submit?: boolean;
    onclick?: () => void;
    children: Snippet;
  }
  const { why = null, look = '', name, busy = false, submit = false, onclick, children }: Props = $props();
  const id = $props.id();
</script>

<span class="act">
  <button type={submit ? 'submit' : 'button'} class="button {look}" disabled={why !== null || busy} aria-label={name} aria-describedby={why ? id : undefined} {onclick}>{@render children()}</button>
  {#if why}<span class="muted small" {id}><Prose text={why} /></span>{/if}
</span>

<style>
  .act { display: inline-flex; flex-wrap: wrap; align-items: center; gap: var(--u1) var(--u2); min-width: 0; }
  .act .small { max-width: 110ch; overflow-wrap: anywhere; }
</style>

<!-- A titled part of a page, with an optional line of facts beside the title. -->
<script lang="ts">
  import type { Snippet } from 'svelte';

  interface Props {
    title: string;
    aside?: string | null;
    children: Snippet;
  }
  const { title, aside = null, children }: Props = $props();
  const id = $props.id();
</script>

<section class="panel" aria-labelledby={id}>
  <h2 {id}>{title}</h2>
  {#if aside}<span class="muted small">{aside}</span>{/if}
  <div class="body">{@render children()}</div>
</section>

<style>
  section { min-width: 0; padding: var(--u3) var(--u4) var(--u4); }
  h2 { display: inline-block; margin-right: var(--u2); }
  .body { margin-top: var(--u2); }
  @media (max-width: 640px) {
    section { padding: var(--u2); }
  }
</style>

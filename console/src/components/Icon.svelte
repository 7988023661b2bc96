<!-- A Lucide icon. It is decorative: the text beside it carries the meaning. -->
<script lang="ts">
  import type { IconNode } from 'lucide';

  const { icon, size = 16 }: { icon: IconNode; size?: number } = $props();
</script>

<svg viewBox="0 0 24 24" width={size} height={size} aria-hidden="true">
  {#each icon as [tag, attributes], at (at)}<svelte:element this={tag} {...attributes} xmlns="http://www.w3.org/2000/svg" />{/each}
</svg>

<style>
  svg { flex: none; fill: none; stroke: currentColor; stroke-width: 2; stroke-linecap: round; stroke-linejoin: round; }
</style>

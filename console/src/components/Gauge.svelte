<!-- How much of a resource is in use, as a ring. -->
<script lang="ts">
  import { FULL, type Use } from '../lib/host-words';

  /** `old`: the last known value of a host that is offline. */
  const { of, use, old = false }: { of: string; use: Use | null; old?: boolean } = $props();
  const tone = $derived(old || !use ? 'idle' : use.share < FULL ? 'info' : of === 'Disk' ? 'bad' : 'warn');
</script>

<div class="gauge tone-{tone}">
  <svg viewBox="0 0 36 36" aria-hidden="true"><circle cx="18" cy="18" r="15" /><circle class="used" cx="18" cy="18" r="15" pathLength="1" stroke-dasharray="{use?.share ?? 0} 1" /></svg>
  <p>{of} <strong class="figure">{use?.used ?? 'unknown'}</strong> {#if use}<span class="muted small">{use.room}{old ? ', last known' : ''}</span>{/if}</p>
</div>

<style>
  .gauge { display: flex; flex: 1 1 220px; align-items: center; gap: var(--u3); }
  svg { flex: none; width: 68px; height: 68px; rotate: -90deg; fill: none; stroke: var(--line); stroke-width: 4.5; }
  .used { stroke: var(--tone-fill); }
  p { display: grid; }
</style>

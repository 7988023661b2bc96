<!-- Finished deployments, the oldest first, as bars as high as their duration. The table below has the same in words. -->
<script lang="ts">
  import { hasFailed } from '../lib/service-words';
  import type { Deployment } from '../lib/services';
  import { markOf } from '../lib/states';
  import { count, number } from '../lib/text';
  import { span } from '../lib/time';
  import Section from './Section.svelte';

  const { deployments }: { deployments: Deployment[] } = $props();
  const bars = $derived(deployments.flatMap((one) => (one.finished_at ? [{ ...one, ms: Date.parse(one.finished_at) - Date.parse(one.created_at) }] : [])).reverse());
  const longest = $derived(Math.max(1, ...bars.map(({ ms }) => ms)));
</script>

{#if bars.length > 1}
  <Section title="Duration and outcome" aside="longest {span(longest)}" picture>
    <div role="img" aria-label="{count(bars.length, 'finished deployment')}, of which {number(bars.filter(hasFailed).length)} failed">
      {#each bars as { id, state, ms } (id)}<i class="tone-{markOf('deployment', state).tone}" style:height="{(100 * ms) / longest}%" title="Deployment {id}: {state} after {span(ms)}"></i>{/each}
    </div>
  </Section>
{/if}

<style>
  div { display: flex; align-items: flex-end; gap: 3px; height: 72px; }
  i { flex: 0 1 40px; min-height: 6px; border-radius: 4px; background: var(--tone-fill); }
</style>

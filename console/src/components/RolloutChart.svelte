<!-- A rollout over time: agents by outcome and, where Collectors report it, how much they deliver. -->
<script lang="ts">
  import { api } from '../lib/api';
  import type { Schema } from '../lib/openapi';
  import { compact } from '../lib/text';
  import type { Series } from '../lib/usage';
  import { Watched } from '../lib/watched.svelte';
  import Fault from './Fault.svelte';
  import TimeChart from './TimeChart.svelte';

  type Metric = 'released' | 'healthy' | 'failed' | 'reverted' | 'updated_sent_per_second' | 'others_sent_per_second';
  const { id, moving }: { id: string; moving: boolean } = $props();
  const AGENTS = [{ label: 'released', tone: 'idle' }, { label: 'healthy', tone: 'ok' }, { label: 'failed', tone: 'bad' }, { label: 'rolled back', tone: 'warn' }] as const;
  const DELIVERY = [{ label: 'updated', tone: 'accent' }, { label: 'others', tone: 'idle' }] as const;
  const watched = new Watched(async () => (await api.get<Schema['RolloutTimeline']>(`/assignments/${encodeURIComponent(id)}/timeline`)).points, { gapMs: 1000 });
  $effect(() => watched.follow(['assignments', id]));
  // Samples raise no event.
  $effect(() => {
    const timer = moving ? setInterval(() => watched.soon(), 2000) : undefined;
    return () => clearInterval(timer);
  });
  const points = $derived(watched.value ?? []);
  const times = $derived(points.map(({ at }) => Date.parse(at) / 1000));
  const range = $derived<[number, number]>([times[0] ?? 0, Math.max(times.at(-1) ?? 0, (times[0] ?? 0) + 5)]);
  const series = (first: Metric, ...more: Metric[]): Series => [times, points.map((point) => point[first]), ...more.map((metric) => points.map((point) => point[metric]))];
</script>

<Fault what="Could not load the timeline" error={watched.error} />
{#if points.length > 1}
  <section class="charts" aria-label="Timeline">
    <TimeChart title="Agents" lines={AGENTS} counts series={series('released', 'healthy', 'failed', 'reverted')} {range} format={compact} />
    {#if points.some((point) => point.updated_sent_per_second !== null)}
      <TimeChart title="Items sent/s per agent" lines={DELIVERY} series={series('updated_sent_per_second', 'others_sent_per_second')} {range} format={compact} />
    {/if}
  </section>
{/if}

<style>
  .charts { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(100%, 420px), 1fr)); gap: var(--u4) var(--u6); }
</style>

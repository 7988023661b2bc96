<!-- CPU, memory, request and error charts for the host or service at an API path. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { api } from '../lib/api';
  import { bytes, compact as format } from '../lib/text';
  import { seriesOf, type Usage } from '../lib/usage';
  import { Watched } from '../lib/watched.svelte';
  import Fault from './Fault.svelte';
  import Section from './Section.svelte';
  import TimeChart from './TimeChart.svelte';

  /** `children` stand above the charts. */
  const { path, children }: { path: string; children?: Snippet } = $props();
  const RANGES = { '15 minutes': 900, '1 hour': 3600, '6 hours': 21_600 };
  const CHARTS = [
    { metric: 'cpu', title: 'CPU cores', format },
    { metric: 'memory_bytes', title: 'Memory', format: bytes, binary: true },
    { metric: 'requests', title: 'Requests/s', format },
    { metric: 'errors', title: 'Errors/s', format },
  ] as const;
  const watched = new Watched(async () => ({ usage: await api.get<Usage>(`${path}/usage`), now: (Date.now() + api.skew) / 1000 }));
  $effect(() => watched.follow());
  let seconds = $state(3600);
</script>

<Section title="Metrics" picture>
  {#if children}{@render children()}{/if}
  <Fault what="Could not load metrics" error={watched.error} />
  {#if watched.value?.usage.points.length}
    {@const { usage, now } = watched.value}
    <label><span class="visually-hidden">Time range</span>
      <select class="field" bind:value={seconds}>{#each Object.entries(RANGES) as [label, value] (value)}<option {value}>{label}</option>{/each}</select>
    </label>
    <div class="charts">
      {#each CHARTS as { metric, ...chart } (metric)}<TimeChart {...chart} series={seriesOf(usage, metric, now - seconds, now)} range={[now - seconds, now]} />{/each}
    </div>
  {:else if watched.value}<p class="muted small">No samples yet. The server records one every {watched.value.usage.interval_seconds} seconds.</p>{/if}
</Section>

<style>
  .charts { display: grid; grid-template-columns: repeat(auto-fit, minmax(210px, 1fr)); gap: var(--u3); }
  label { position: absolute; top: var(--u2); right: var(--u2); }
</style>

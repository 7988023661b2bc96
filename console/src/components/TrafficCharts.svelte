<!-- Requests and errors of the last hour, summed over the services that have a domain. -->
<script lang="ts">
  import { api } from '../lib/api';
  import { compact } from '../lib/text';
  import { seriesOf, sumOf, type Usage } from '../lib/usage';
  import { Watched } from '../lib/watched.svelte';
  import Section from './Section.svelte';
  import TimeChart from './TimeChart.svelte';

  /** The API paths of the services. The empty path stands for all of them. */
  const { paths }: { paths: string[] } = $props();
  const watched = new Watched(async () => ({ usage: sumOf(await Promise.all(paths.map((path) => api.get<Usage>(`${path}/usage`)))), now: (Date.now() + api.skew) / 1000 }));
  $effect(() => watched.follow());
</script>

{#if watched.value?.usage.points.length}
  {@const { usage, now } = watched.value}
  <Section title="Ingress traffic" aside="last hour">
    <div>
      {#each [['requests', 'Requests/s'], ['errors', 'Errors/s']] as const as [metric, title] (metric)}
        <TimeChart {title} format={compact} series={seriesOf(usage, metric, now - 3600, now)} range={[now - 3600, now]} />
      {/each}
    </div>
  </Section>
{/if}

<style>
  div { display: grid; grid-template-columns: repeat(auto-fit, minmax(240px, 1fr)); gap: var(--u3); }
</style>

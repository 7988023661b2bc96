<!-- What all Collectors exported and lost in the last hour. A signal without traffic has no chart. -->
<script lang="ts">
  import { api } from '../lib/api';
  import type { Schema } from '../lib/openapi';
  import { compact } from '../lib/text';
  import { seriesOf } from '../lib/usage';
  import { Watched } from '../lib/watched.svelte';
  import Fault from './Fault.svelte';
  import Section from './Section.svelte';
  import TimeChart from './TimeChart.svelte';

  const CHARTS = [['traces', 'Spans/s'], ['metrics', 'Metric points/s'], ['logs', 'Log records/s'], ['lost', 'Refused or dropped/s']] as const;
  const watched = new Watched(async () => ({ history: await api.get<Schema['FleetThroughput']>('/throughput'), now: (Date.now() + api.skew) / 1000 }));
  $effect(() => watched.follow());
</script>

<Fault what="Could not load the fleet's throughput" error={watched.error} />
{#if watched.value}
  {@const { history, now } = watched.value}
  {@const recent = history.points.filter(({ at }) => at >= now - 3600)}
  {@const active = CHARTS.filter(([metric]) => metric === 'lost' || recent.some((point) => point[metric] > 0))}
  <Section title="Fleet throughput" aside="last hour">
    {#if recent.length === 0}<p class="muted small">No samples. Collectors report throughput under Muster's supervisor, or with <a href="/connections">connection settings</a> that send their own metrics here.</p>
    {:else}
      <div>
        {#each active.length > 1 ? active : CHARTS as [metric, title] (metric)}
          <TimeChart {title} format={compact} series={seriesOf(history, metric, now - 3600, now)} range={[now - 3600, now]} />
        {/each}
      </div>
    {/if}
  </Section>
{/if}

<style>
  div { display: grid; grid-template-columns: repeat(auto-fit, minmax(200px, 1fr)); gap: var(--u3); }
</style>

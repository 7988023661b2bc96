<!-- Whether Collectors lose records, where and since when. One agent's also has its figures without a loss, its CPU and its memory. -->
<script lang="ts">
  import { api } from '../lib/api';
  import { timestamp } from '../lib/chart-marks';
  import { clock } from '../lib/clock.svelte';
  import { lossSentence, lostWords, seriesOfPoints, whenWords, type LossFigures, type TelemetryLoss } from '../lib/loss';
  import { agentHref } from '../lib/router.svelte';
  import { rangeOf, RANGES, readQuery, type UsageQuery } from '../lib/telemetry-usage';
  import { bytes, compact, number, oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import Fault from './Fault.svelte';
  import ManualLink from './ManualLink.svelte';
  import Section from './Section.svelte';
  import Table from './Table.svelte';
  import TimeChart from './TimeChart.svelte';

  interface Props {
    /** The instance_uid of the only agent to show. */
    agent?: string;
    /** The page's own filters. Without them, the section has a time range of its own. */
    query?: UsageQuery;
  }
  interface Row { key: string; name: string; href?: string; figures: LossFigures }

  const { agent = '', query }: Props = $props();
  const MOST_ROWS = 10;
  const COLUMNS = [
    { id: 'received', head: 'Received', least: 90, fold: 5, number: true }, { id: 'refused', head: 'Refused', least: 90, fold: 4, number: true },
    { id: 'sent', head: 'Sent', least: 90, fold: 3, number: true }, { id: 'queued', head: 'Longest queue', least: 120, fold: 6, number: true },
    { id: 'lost', head: 'Lost', least: 120, number: true }, { id: 'when', head: 'When and why', least: 220, fold: 1, label: '' },
  ];
  let chosen = $state('1h');

  async function read(asked: UsageQuery, uid: string) {
    const range = rangeOf(asked, (Date.now() + api.skew) / 1000);
    const search = new URLSearchParams({ since: timestamp(range[0]), until: asked.until, selector: asked.selector, signal: asked.signal, agent: uid });
    return { loss: await api.get<TelemetryLoss>(`/telemetry/loss?${search}`), range };
  }
  // Each query has its own, so that a late answer is never shown under other filters.
  const watched = $derived.by(() => {
    const [asked, uid] = [query ?? readQuery(`?range=${chosen}`), agent];
    return new Watched(() => read(asked, uid));
  });
  $effect(() => watched.follow());

  const isLosing = ({ figures }: Row): boolean => figures.lost > 0 || figures.losing_since !== null;
  function tablesOf({ components, agents }: TelemetryLoss): [head: string, rows: Row[]][] {
    const ofComponents = components.map(({ role, id, signal, figures }, at) => ({ key: `component ${at}`, name: `${role} ${id} (${signal})`, figures }));
    if (agent) return [['Component', ofComponents]];
    const ofAgents = agents.map(({ instance_uid, host, figures }) => ({ key: instance_uid, name: host, href: agentHref(instance_uid), figures }));
    return [['Component', ofComponents.filter(isLosing).slice(0, MOST_ROWS)], ['Host', ofAgents.filter(isLosing).slice(0, MOST_ROWS)]];
  }
  const countOf = (id: string, { received, refused, returned, sent, queued }: LossFigures): number => new Map(Object.entries({ received, refused: refused || returned, sent, queued })).get(id) ?? 0;
  const has = (id: string, row: Row): boolean => (id === 'when' ? isLosing(row) : countOf(id, row.figures) > 0);
</script>

{#snippet cell(id: string, { name, href, figures }: Row)}
  {#if id === 'name'}{#if href}<a {href}><bdi>{oneLine(name, 120)}</bdi></a>{:else}<bdi>{oneLine(name, 160)}</bdi>{/if}
  {:else if id === 'lost'}{lostWords(figures)}
  {:else if id === 'when'}<span class:urgent={figures.losing_since !== null}>{whenWords(figures, clock.now)}</span> <span class="detail">{figures.cause ?? ''}</span>
  {:else}{number(countOf(id, figures))}{/if}
{/snippet}

<!-- The page that owns the filters reports an invalid one. -->
{#if watched.error?.status !== 400}<Fault what="Could not load the lost records" error={watched.error} />{/if}
{#if chosen !== '1h' || (watched.value?.loss.reporting ?? 0) > 0}
  <Section title="Lost records">
    <div class="parts">
      {#if !query}
        <label><span class="visually-hidden">Period of lost records</span>
          <select class="field" bind:value={chosen}>{#each RANGES as [value, { label }] (value)}<option {value}>{label}</option>{/each}</select>
        </label>
      {/if}
      {#if watched.value}
        {@const { loss, range } = watched.value}
        {#if loss.reporting === 0}<p class="muted">No Collector has sent its own metrics in this range.</p>
        {:else}
          <p><span class:urgent={loss.total.losing_since !== null}>{lossSentence(loss, clock.now)}</span> {#if loss.total.lost > 0}<ManualLink to="guide/loss" />{/if}</p>
          {#each tablesOf(loss).filter(([, rows]) => rows.length > 0) as [head, rows] (head)}
            <Table caption="Lost records by {head.toLowerCase()}" columns={[{ id: 'name', head, least: 150 }, ...COLUMNS]} {rows} key={(row) => row.key} {cell} {has} />
          {/each}
          {#if agent || loss.total.lost > 0}
            <div class="charts">
              <TimeChart title="Lost per step" counts format={compact} series={seriesOfPoints(loss, loss.lost_points)} {range} />
              {#if agent && loss.memory_points.some((point) => point !== null)}
                <TimeChart title="CPU cores" format={compact} series={seriesOfPoints(loss, loss.cpu_points)} {range} />
                <TimeChart title="Memory" binary format={bytes} series={seriesOfPoints(loss, loss.memory_points)} {range} />
              {/if}
            </div>
          {/if}
        {/if}
      {/if}
    </div>
  </Section>
{/if}

<style>
  .parts { display: grid; grid-template-columns: minmax(0, 1fr); gap: var(--u3); }
  .charts { display: grid; grid-template-columns: repeat(auto-fit, minmax(210px, 1fr)); gap: var(--u3); }
  label { justify-self: start; }
  .urgent { color: var(--warn); font-weight: 600; }
</style>

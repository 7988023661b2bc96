<!-- Who sends what: the largest sources over time, those that flood or are silent, and what rollouts saved. -->
<script lang="ts">
  import AsCommand from '../components/AsCommand.svelte';
  import Fault from '../components/Fault.svelte';
  import Loss from '../components/Loss.svelte';
  import ManualLink from '../components/ManualLink.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import Prose from '../components/Prose.svelte';
  import Section from '../components/Section.svelte';
  import SelectorInput from '../components/SelectorInput.svelte';
  import TimeChart from '../components/TimeChart.svelte';
  import UsageRollouts from '../components/UsageRollouts.svelte';
  import UsageTable from '../components/UsageTable.svelte';
  import { api } from '../lib/api';
  import { timestamp, type TimeRange } from '../lib/chart-marks';
  import { fleet } from '../lib/fleet.svelte';
  import { router } from '../lib/router.svelte';
  import { curl } from '../lib/shell';
  import {
    assumesSizes, chartedRows, DIMENSIONS, estimate, rangeOf, RANGES, readQuery, rolloutMark, rowLabel, seriesOfRows, SIGNALS, splitsSource, usageCommand, usageHref, usagePath, usageSentence,
    type TelemetryUsage, type UsageQuery,
  } from '../lib/telemetry-usage';
  import { number, oneLine } from '../lib/text';
  import { span } from '../lib/time';
  import { Watched } from '../lib/watched.svelte';

  const TONES = ['who-1', 'who-2', 'who-3', 'who-4', 'who-5', 'who-6'] as const;
  const MOST_ROWS = '1000';
  const query = $derived(readQuery(router.search));

  async function read(asked: UsageQuery) {
    const now = (Date.now() + api.skew) / 1000;
    const path = usagePath(asked, now);
    return { usage: await api.get<TelemetryUsage>(path), range: rangeOf(asked, now), path };
  }
  // Each query has its own, so that a late answer is never shown under other filters.
  const watched = $derived.by(() => {
    const asked = query;
    return new Watched(() => read(asked));
  });
  $effect(() => watched.follow());
  const usage = $derived(watched.value?.usage);
  const isFiltered = $derived(Boolean(query.selector || query.signal || query.source));
  const tone = $derived(usage?.rows.some(({ change }) => change?.needs_attention) ? 'warn' : null);

  const show = (change: Partial<UsageQuery>): void => router.go(usageHref({ ...query, ...change }), true);
  const zoom = ([since, until]: TimeRange): void => router.go(usageHref({ ...query, since: timestamp(since), until: timestamp(until + 1) }));
</script>

<svelte:head><title>Usage · Muster</title></svelte:head>

<div class="page">
  <PageTitle title={query.source ? `Usage of ${oneLine(query.source, 80)}` : 'Usage'} summary={usage && usageSentence(usage)} {tone} crumbs={query.source ? [[usageHref({ ...query, source: '' }), 'All sources']] : []} />
  <div class="filters" role="search" aria-label="Usage">
    <div class="selector"><SelectorInput label="Agent selector" value={query.selector} placeholder="env=prod" invalid={watched.error?.field === 'selector'} onchange={(selector) => selector !== query.selector && show({ selector })} /></div>
    <label>Time range
      <select class="field" value={query.since ? '' : query.range} onchange={(event) => show({ range: event.currentTarget.value, since: '', until: '' })}>
        {#if query.since}<option value="">zoomed</option>{/if}
        {#each RANGES as [value, { label }] (value)}<option {value}>{label}</option>{/each}
      </select>
    </label>
    <label>Group by
      <select class="field" value={query.by} onchange={(event) => show({ by: event.currentTarget.value })}>
        {#each [...DIMENSIONS].filter(([by]) => !query.source || splitsSource(by)) as [value, label] (value)}<option {value}>{label}</option>{/each}
      </select>
    </label>
    <label>Signal
      <select class="field" value={query.signal} onchange={(event) => show({ signal: event.currentTarget.value })}>
        <option value="">all</option>
        {#each SIGNALS as signal (signal)}<option>{signal}</option>{/each}
      </select>
    </label>
  </div>
  <Fault what="Could not load the usage" error={watched.error}><button type="button" class="button" onclick={() => watched.soon()}>Try again</button></Fault>
  {#if watched.value && usage}
    {@const { range, path } = watched.value}
    {@const charted = chartedRows(usage, TONES.length)}
    {#if charted.length > 0}
      {@const series = seriesOfRows(usage, charted)}
      <!-- The chart begins with the counts, so that a young installation's are not squeezed against its right edge. -->
      {@const from = series[0][series[1].findIndex((point) => point !== null)] ?? range[0]}
      {@const marks = usage.rollouts.map(rolloutMark).filter(({ at }) => at >= from)}
      <Section title="Over time" picture aside="in steps of {span(usage.interval_seconds * 1000)}">
        <TimeChart
          title="Bytes per day" {series} range={[from, range[1]]} format={estimate} height={220} axisWidth={64} {marks} onselect={zoom}
          lines={charted.map((row, at) => ({ label: rowLabel(row), tone: TONES[at] ?? 'idle' }))} />
        <p class="muted small">{marks.length > 0 ? 'Dashed vertical lines mark rollouts. ' : ''}Drag across the chart to zoom in.</p>
      </Section>
    {/if}
    {#if usage.rows.length > 0}<UsageTable rows={usage.rows} {query} />
    {:else if isFiltered}<p class="empty">No telemetry matches these filters. <a href={usageHref({ range: query.range })}>Clear filters</a></p>
    {:else if fleet.overview?.agents.total === 0}<p class="empty">This page shows what each service, container and file sends through your Collectors. <a href="/connect">Connect a Collector</a></p>
    {:else}
      <p class="empty">
        Under Muster's supervisor, a Collector counts each source from its next restart. Other Collectors are counted by receiver, if their
        <a href="/connections">connection settings</a> send their own metrics here. <ManualLink to="guide/usage" />
      </p>
    {/if}
    <div class="notes muted small">
      {#if usage.omitted > 0}
        <p>{number(usage.omitted)} more {usage.omitted === 1 ? 'is' : 'are'} not shown. {#if query.limit !== MOST_ROWS}<a href={usageHref({ ...query, limit: MOST_ROWS })}>Show more</a>{/if}</p>
      {/if}
      {#if usage.rows.length > 0}<p>Records are counted, and bytes (~) are estimated before compression. The table's rates per day are averages over {span(usage.counted_seconds * 1000)} of counts.</p>{/if}
      {#if assumesSizes(usage.rows)}<p>A source with large records ranks too low until its size is measured, which takes some more of its requests, or a sample.</p>{/if}
      {#each usage.notes as note, at (at)}<p><bdi><Prose text={oneLine(note, 600)} /></bdi></p>{/each}
    </div>
    {#if !query.source}<Loss {query} />{/if}
    {#if usage.rollouts.length > 0}<Section title="Rollouts" aside="in this range"><UsageRollouts rollouts={usage.rollouts} /></Section>{/if}
    <AsCommand command={usageCommand(query)} call={curl(window.location.origin, api.base + path)} />
  {:else if !watched.error}<p class="muted" role="status">Loading usage</p>{/if}
</div>

<style>
  .filters { display: flex; flex-wrap: wrap; gap: var(--u2) var(--u3); font-size: var(--size); }
  .selector { flex: 1 1 260px; min-width: 0; }
  label, .notes { display: grid; gap: var(--u1); }
  .notes { margin-top: calc(-1 * var(--u3)); overflow-wrap: anywhere; }
  .empty { max-width: 70ch; padding-block: var(--u4); }
</style>

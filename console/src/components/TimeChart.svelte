<!-- One time series on uPlot. The caption shows the latest value, or the one under the pointer. -->
<script lang="ts">
  import { MediaQuery } from 'svelte/reactivity';
  import uPlot from 'uplot';
  import 'uplot/dist/uPlot.min.css';
  import { theme } from '../lib/theme.svelte';
  import type { Series } from '../lib/usage';

  interface Props {
    title: string;
    series: Series;
    /** The visible time range, in Unix seconds. */
    range: [number, number];
    format: (value: number) => string;
    /** Puts ticks at powers of two, for byte sizes. */
    binary?: boolean;
  }
  const { title, series, range, format, binary = false }: Props = $props();
  const HEIGHT = 130;
  const POWERS_OF_TWO = Array.from({ length: 50 }, (_, exponent) => 2 ** exponent);
  const dark = new MediaQuery('prefers-color-scheme: dark');
  const time = (seconds: number): string => new Date(seconds * 1000).toLocaleTimeString([], { hour: '2-digit', minute: '2-digit', hourCycle: 'h23' });
  let element: HTMLElement;
  let width = $state(0);
  let hovered = $state<number | null>(null);
  const value = $derived(series[1].at(hovered ?? -1) ?? null);
  const peak = $derived(Math.max(0, ...series[1].map((sample) => sample ?? 0)));

  function options(): uPlot.Options {
    // A canvas cannot use CSS variables, so the theme's colours are read from the element.
    const { color, accentColor, borderTopColor, outlineColor } = getComputedStyle(element);
    const axis = { stroke: color, grid: { stroke: borderTopColor, width: 1 }, ticks: { show: false }, font: '11px system-ui, sans-serif' };
    return {
      width,
      height: HEIGHT,
      padding: [8, 16, 0, 0],
      legend: { show: false },
      cursor: { y: false, drag: { x: false }, sync: { key: 'usage' } },
      scales: { x: { range }, y: { range: [0, peak * 1.1 || 1] } },
      series: [{}, { stroke: accentColor, fill: outlineColor, width: 1.5, points: { show: series[0].length < 3 } }],
      axes: [
        { ...axis, size: 24, values: (_, ticks) => ticks.map(time) },
        { ...axis, size: binary ? 68 : 44, space: 24, values: (_, ticks) => ticks.map(format), ...(binary && { incrs: POWERS_OF_TWO }) },
      ],
      hooks: { setCursor: [(plot) => (hovered = plot.cursor.idx ?? null)] },
    };
  }

  $effect(() => {
    void [theme.choice, dark.current];
    if (width === 0) return;
    const plot = new uPlot(options(), series, element);
    return () => plot.destroy();
  });
</script>

<figure>
  <figcaption class="small">
    {title} <strong>{value === null ? 'no data' : format(value)}</strong>
    {#if hovered !== null}<span class="muted">at {time(series[0][hovered] ?? 0)}</span>{/if}
  </figcaption>
  <div bind:this={element} bind:clientWidth={width} role="img" aria-label="{title} over time, peak {format(peak)}"></div>
</figure>

<style>
  div { height: 130px; overflow: hidden; color: var(--text-muted); accent-color: var(--accent); border-color: var(--line); outline-color: var(--accent-bg); }
</style>

<!-- Lines of replicas, each with its replica's name and colour; its time on hover, or in a column. What programs print is
     not trusted: it is text and nothing else. It stays at the end as long as the reader is there. -->
<script lang="ts">
  import { tick } from 'svelte';
  import { runsOf } from '../lib/ansi';
  import type { KeptLine } from '../lib/log-buffer';
  import { visible } from '../lib/text';
  import { absolute } from '../lib/time';

  interface Props {
    lines: KeptLine[];
    /** All replicas in a fixed order, which gives each its colour. */
    replicas: string[];
    times: boolean;
    /** What was looked for; it is marked where it stands. */
    contains?: string;
    label: string;
  }
  const { lines, replicas, times, contains = '', label }: Props = $props();
  /** As many as there are colours in the style below. */
  const COLOURS = 6;
  let box: HTMLElement;
  let atEnd = true;
  /** Names are filled up to the longest one, so that the lines begin below each other; a very long one sticks out. */
  const most = $derived(Math.min(24, Math.max(0, ...replicas.map((one) => one.length))));
  const colour = (replica: string): string => `c${Math.max(0, replicas.indexOf(replica)) % COLOURS}`;
  const titleOf = (line: KeptLine): string => `${absolute(line.at, true) ?? line.at}, on ${line.host}`;
  const today = absolute(new Date().toISOString())?.slice(0, 10);
  /** The column has dates unless all lines are from today. */
  const timeFrom = $derived(absolute(lines[0]?.at ?? '')?.slice(0, 10) === today ? 11 : 0);

  $effect.pre(() => {
    void lines;
    if (atEnd) void tick().then(() => box?.scrollTo({ top: box.scrollHeight }));
  });
  const scrolled = (): void => {
    atEnd = box.scrollHeight - box.scrollTop - box.clientHeight < 24;
  };
</script>

<!-- A region that scrolls must be reachable by keyboard. -->
<!-- svelte-ignore a11y_no_noninteractive_tabindex -->
<div class="lines" role="log" aria-live="off" aria-label={label} tabindex="0" bind:this={box} onscroll={scrolled}>
  {#each lines as line (line.id)}
    <div class="line" title={titleOf(line)}>{#if times}<time class="muted" datetime={line.at}>{(absolute(line.at, true) ?? line.at).slice(timeFrom, 23)}</time>{' '}{/if}<span class="who {colour(line.replica)}">{visible(line.replica)}</span>{' '.repeat(Math.max(0, most - line.replica.length) + 1)}{#if line.stream === 'err'}<span class="err">err</span>{' '}{/if}<bdi class="text">{#each runsOf(line.text, contains) as { text, classes, isMatch }, at (at)}{#if isMatch}<mark>{visible(text)}</mark>{:else}<span class={classes}>{visible(text)}</span>{/if}{/each}</bdi></div>
  {/each}
</div>

<style>
  .lines {
    height: clamp(240px, calc(100vh - 348px), 900px); overflow-y: auto; padding: var(--u1) 0; border: 1px solid var(--line); border-radius: var(--radius); background: var(--bg-sunk);
    font-family: var(--font-code); font-size: var(--size-small); line-height: 18px;
  }
  .line { padding: 0 var(--u2); white-space: pre-wrap; overflow-wrap: anywhere; }
  .line:hover { background: var(--bg-hover); }
  .who, .bold { font-weight: 600; }
  .err { padding: 0 3px; border: 1px solid var(--line-control); border-radius: 2px; color: var(--text-muted); }
  mark { border-radius: 2px; background: var(--mark); color: var(--text); }
  .red { color: var(--bad); }
  .green { color: var(--ok); }
  .yellow { color: var(--warn); }
  .c0, .blue { color: var(--who-1); }
  .c1, .magenta { color: var(--who-2); }
  .c2, .cyan { color: var(--who-3); }
  .c3 { color: var(--who-4); }
  .c4 { color: var(--who-5); }
  .c5 { color: var(--who-6); }
</style>

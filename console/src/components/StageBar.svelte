<!-- How far a rollout is: one bar whose parts are the states, and below it the same in marks and numbers. -->
<script lang="ts">
  import type { Assignment } from '../lib/api';
  import { batchPlace, batchSize, isStaged, partsOf, progressWords } from '../lib/rollout-words';
  import { number } from '../lib/text';
  import StatusMark from './StatusMark.svelte';

  interface Props {
    assignment: Assignment;
    /** Leaves out the numbers below the bar. */
    small?: boolean;
  }
  const { assignment, small = false }: Props = $props();
  const total = $derived(Math.max(1, assignment.progress.eligible));
  const parts = $derived(partsOf(assignment).filter((part) => part.amount > 0));
  const placed = $derived(parts.map((part, at) => ({ ...part, from: parts.slice(0, at).reduce((sum, one) => sum + one.amount, 0) })));
  /** Where batches end; more lines than can be told apart help nobody. */
  const borders = $derived.by(() => {
    const size = batchSize(total, assignment.rollout_batch_percent ?? assignment.batch_percent);
    const ends = Math.ceil(total / size) - 1;
    return small || ends > 40 || isStaged(assignment) ? [] : Array.from({ length: ends }, (_, at) => (at + 1) * size);
  });
</script>

<div class="stage" class:large={!small}>
  <svg viewBox="0 0 1000 10" preserveAspectRatio="none" role="img" aria-label={progressWords(assignment)}>
    <rect width="1000" height="10" class="ground" />
    {#each placed as { word, from, amount } (word)}
      <rect x={(from / total) * 1000} width={(amount / total) * 1000} height="10" class={word.replace(' ', '-')} />
    {/each}
    {#each borders as border (border)}<rect x={(border / total) * 1000 - 2} width="4" height="10" class="border" />{/each}
  </svg>
  {#if !small}
    <ul>
      {#if batchPlace(assignment)}<li class="muted">{batchPlace(assignment)}</li>{/if}
      {#each parts as { word, kind, amount } (word)}<li><span class="figure">{number(amount)}</span> <StatusMark {kind} {word} /></li>{/each}
    </ul>
  {/if}
</div>

<style>
  .stage { min-width: 0; }
  svg { display: block; width: 100%; height: 6px; border-radius: 3px; }
  .large > svg { height: 28px; border-radius: var(--radius); }
  .ground { fill: var(--line); }
  .in-sync { fill: var(--ok-fill); }
  .applying { fill: var(--accent-fill); }
  .failed { fill: var(--bad-fill); }
  .offline { fill: var(--idle-fill); }
  .waiting { fill: var(--line); }
  .border { fill: var(--bg); }
  ul { display: flex; flex-wrap: wrap; gap: var(--u1) var(--u8); padding-top: var(--u3); font-size: var(--size); }
  li { display: grid; }
  li.muted { order: 1; margin-left: auto; }
</style>

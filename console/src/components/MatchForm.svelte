<!-- Chooses records by their traits, and drops them or keeps a share. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import type { Edit, Trait } from '../lib/record-edits';
  import { oneLine } from '../lib/text';

  interface Props {
    legend: string;
    /** The label of the button that drops them. */
    drop: string;
    traits: Trait[];
    signal: string;
    /** Whether dropping is the next step on the page. */
    primary?: boolean;
    onedit: (edit: Edit) => void;
  }
  const { legend, drop, traits, signal, primary = true, onedit }: Props = $props();
  const chosen = $state(untrack(() => traits.map(({ preselected }) => preselected)));
  const conditions = $derived(traits.filter((_, at) => chosen[at]).map(({ condition }) => condition));
  let percent = $state(10);
</script>

<fieldset>
  <legend>{legend}</legend>
  {#each traits as { label }, at (at)}<label><input type="checkbox" bind:checked={chosen[at]} /> <bdi>{oneLine(label, 160)}</bdi></label>{/each}
</fieldset>
<form class="actions" onsubmit={(event) => (event.preventDefault(), onedit({ kind: 'sample', conditions, percent }))}>
  <button type="button" class="button" class:primary disabled={conditions.length === 0} onclick={() => onedit({ kind: 'drop', conditions })}>{drop}</button>
  {#if signal !== 'metrics'}
    <input class="field percent" type="number" min="0.1" max="99.9" step="0.1" required aria-label="Percentage to keep" bind:value={percent} />
    <button type="submit" class="button">Keep {percent} % of {conditions.length > 0 ? 'them' : `all ${signal}`}</button>
  {/if}
</form>

<style>
  fieldset { min-width: 0; margin: 0; padding: 0; border: 0; font-size: var(--size); }
  legend { padding: 0; font-weight: 600; }
  fieldset label { display: block; padding: 2px 0; overflow-wrap: anywhere; }
  .percent { width: 72px; }
</style>

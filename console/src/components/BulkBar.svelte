<!-- What can be done with the marked agents, or with all that match. Nothing happens before its dialog says the number. -->
<script lang="ts">
  import { amountOf, selectorOf, type Chosen } from '../lib/bulk';
  import { router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { count, matching } from '../lib/text';
  import ActButton from './ActButton.svelte';
  import BulkLabels from './BulkLabels.svelte';

  interface Props {
    chosen: Chosen;
    /** How many agents the list matches in all. */
    total: number;
    onall: () => void;
    onclear: () => void;
    /** Something was done to agents. */
    ondone: (outcome: string) => void;
  }
  const { chosen, total, onall, onclear, ondone }: Props = $props();
  let asking = $state<'label' | 'assign' | null>(null);
  const role = $derived(session.whyNot('operator'));
  const amount = $derived(amountOf(chosen));

  function assign(): void {
    const selector = selectorOf(chosen);
    if (selector !== null) router.go(`/new-assignment?${new URLSearchParams({ selector })}`);
    else asking = 'assign';
  }

  function done(outcome: string, selector: string): void {
    const goesOn = asking === 'assign';
    asking = null;
    ondone(outcome);
    if (goesOn) router.go(`/new-assignment?${new URLSearchParams({ selector })}`);
  }
</script>

<div class="bulk" role="region" aria-label="Selected agents">
  <strong>{chosen.kind === 'all' ? `All ${matching(amount)}` : `${count(amount, 'agent')} selected`}</strong>
  {#if chosen.kind === 'some' && total > amount}<button type="button" class="button plain" onclick={onall}>Select all {matching(total)}</button>{/if}
  <ActButton why={role} onclick={() => (asking = 'label')}>Label {count(amount, 'agent')}</ActButton>
  {#if role === null}<button type="button" class="button" onclick={assign}>Assign a configuration to {count(amount, 'agent')}</button>{/if}
  <button type="button" class="button plain" onclick={onclear}>Clear</button>
</div>
{#if asking}<BulkLabels {chosen} toAssign={asking === 'assign'} ondone={done} onclose={() => (asking = null)} />{/if}

<style>
  .bulk { display: flex; flex-wrap: wrap; align-items: center; gap: var(--u1) var(--u2); padding: var(--u1) var(--u2); background: var(--accent-bg); font-size: var(--size); }
</style>

<!-- What can be done with the marked agents, or with all that match. Nothing happens before its dialog says the number. -->
<script lang="ts">
  import { amountOf, forgetAgents, selectorOf, type Chosen } from '../lib/bulk';
  import { router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { count, matching } from '../lib/text';
  import ActButton from './ActButton.svelte';
  import BulkLabels from './BulkLabels.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Fault from './Fault.svelte';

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
  let forgetting = $state.raw<ReturnType<typeof forgetAgents> | null>(null);
  const role = $derived(session.whyNot('operator'));
  const amount = $derived(amountOf(chosen));

  const forget = async () => ondone(`Forgot ${count((await forgetAgents(chosen, false)).forgotten.length, 'agent')}.`);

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
  {#if role === null}<button type="button" class="button" onclick={() => (forgetting = forgetAgents(chosen, true))}>Forget disconnected</button>{/if}
  <button type="button" class="button plain" onclick={onclear}>Clear</button>
</div>
{#if asking}<BulkLabels {chosen} toAssign={asking === 'assign'} ondone={done} onclose={() => (asking = null)} />{/if}
{#if forgetting}
  <ConfirmDialog title="Forget disconnected agents?" action="Forget" danger typed="forget" act={forget} onclose={() => (forgetting = null)}>
    {#await forgetting}<p class="muted">Checking</p>
    {:then { forgotten, kept }}<p>This deletes {count(forgotten.length, 'agent')}, with labels and pins, and keeps {count(kept, 'connected agent')}. It cannot be undone.</p>
    {:catch error}<Fault what="Could not count the agents" {error} />{/await}
  </ConfirmDialog>
{/if}

<style>
  .bulk { display: flex; flex-wrap: wrap; align-items: center; gap: var(--u1) var(--u2); padding: var(--u1) var(--u2); border-radius: var(--radius); background: var(--accent-bg); font-size: var(--size); }
</style>

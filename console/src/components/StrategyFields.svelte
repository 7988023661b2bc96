<!-- The options of a rollout. The less common ones are folded unless one of them is set. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { changedFields, type StrategyForm } from '../lib/strategy';

  interface Props {
    form: StrategyForm;
    /** Leaves out what needs more than one agent, unless some of it is set. */
    single?: boolean;
    /** The batch size, which decides the default soak time. */
    percent?: number;
  }
  let { form = $bindable(), single = false, percent }: Props = $props();
  const STAGED = ['stages', 'later_soak_seconds', 'canary', 'approval', 'failure_budget'];
  const wasStaged = untrack(() => STAGED.some((field) => field in changedFields(form, {})));
  const hasStages = $derived(!single || wasStaged || STAGED.some((field) => field in changedFields(form, {})));
  let open = $state(untrack(() => Object.keys(changedFields(form, {})).some((field) => field !== 'on_failure' && field !== 'soak_seconds')));
</script>

<div class="form">
  <div class="pair">
    <label>On failure <select class="field" bind:value={form.on_failure}><option value="rollback">Roll back</option><option value="pause">Pause</option></select></label>
    <label>Soak time (seconds) <input class="field" inputmode="numeric" placeholder={!single ? '60, or 0 at 100 %' : percent === 100 ? '0' : '60'} bind:value={form.soak_seconds} /></label>
  </div>
  <p class="small muted">{single ? 'The agent' : 'The first stage'} must stay healthy for the soak time. Gates watch for failed updates, lost health, restart loops and disconnects.</p>
  <details bind:open>
    <summary>{hasStages ? 'Stages, canary, approval and gates' : 'Gates'}</summary>
    <div class="pair">
      {#if hasStages}
        <label>Growing stages (%) <input class="field" placeholder="such as 1, 10, 50" bind:value={form.stages} /></label>
        <label>Later soaks (seconds) <input class="field" inputmode="numeric" placeholder="a quarter of the first" bind:value={form.later_soak_seconds} /></label>
        <label>Canary agents <input class="field" placeholder="such as env=staging" autocapitalize="none" spellcheck="false" bind:value={form.canary} /></label>
        <label>Manual approval
          <select class="field" bind:value={form.approval}><option value="none">None</option><option value="first">After the first stage</option><option value="every">After every stage</option></select>
        </label>
        <label>Failure budget <input class="field" placeholder="0, or such as 2 or 5%" bind:value={form.failure_budget} /></label>
      {/if}
      <label>Telemetry gate <select class="field" bind:value={form.telemetry_gate}><option value="true">On</option><option value="false">Off</option></select></label>
    </div>
    <p class="small muted">{hasStages ? 'Growing stages replace the batch size. ' : ''}The telemetry gate checks by their own metrics that Collectors deliver.</p>
  </details>
</div>

<style>
  .form { gap: var(--u2); }
  .pair { display: grid; grid-template-columns: repeat(2, minmax(0, 1fr)); gap: var(--u2) var(--u3); align-items: end; }
  details .pair { padding: var(--u2) 0; }
</style>

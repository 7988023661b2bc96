<!-- Labels for many agents at once: the server's plan first, and then what came of it. -->
<script lang="ts">
  import { amountOf, labelAgents, readLabels, targetOf, type Chosen } from '../lib/bulk';
  import { count } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import PlanDialog from './PlanDialog.svelte';

  interface Props {
    chosen: Chosen;
    /** The label is made to assign by: one is asked for, and its selector is handed on. */
    toAssign?: boolean;
    ondone: (outcome: string, selector: string) => void;
    onclose: () => void;
  }
  const { chosen, toAssign = false, ondone, onclose }: Props = $props();
  const amount = $derived(amountOf(chosen));
  let lines = $state('');
  let drop = $state('');
  const read = $derived(readLabels(lines));
  const removed = $derived(drop.split(/[\s,]+/).filter(Boolean));
  const target = new Watched(() => targetOf(chosen));
  void target.now();
  const change = $derived({ ...target.value, set: read.labels, remove: removed });
  const why = $derived.by(() => {
    if (!target.value) return target.error?.message ?? 'Listing the agents.';
    if (read.fault) return read.fault;
    const made = Object.keys(read.labels).length;
    if (toAssign) return made === 1 ? null : 'Enter exactly one label.';
    return made + removed.length > 0 ? null : 'Enter a label to set or remove.';
  });

  async function label(): Promise<void> {
    const { matched, changed } = await labelAgents(change);
    const rest = matched - changed;
    const selector = Object.entries(read.labels).map(([key, value]) => `${key}=${value}`).join(',');
    ondone(`${count(changed, 'agent')} labelled${rest > 0 ? `, ${count(rest, 'agent')} unchanged` : ''}${matched < amount ? `, ${count(amount - matched, 'agent')} not found` : ''}.`, selector);
  }
</script>

<PlanDialog
  title={toAssign ? 'Assign to these agents' : 'Label agents'} action="Label {count(amount, 'agent')}{toAssign ? ' and continue' : ''}" {why} act={label} {onclose}
  request={why ? null : { method: 'POST', path: '/labels/preview', body: change }}>
  {#if toAssign}<p>Rollouts use a selector so that they also apply to future agents. Add a label to the selected {count(amount, 'agent')} to use as the selector.</p>{/if}
  <label>{toAssign ? 'Label, key=value' : 'Labels to set, one key=value per line'} <textarea class="field mono" rows={toAssign ? 1 : 3} bind:value={lines} spellcheck="false" placeholder={toAssign ? 'group=canary' : 'env=prod'}></textarea></label>
  {#if !toAssign}<label>Label keys to remove <input class="field mono" bind:value={drop} autocomplete="off" spellcheck="false" /></label>{/if}
  <p class="muted">Selectors match labels as well as attributes, so this may change which rollouts apply.</p>
</PlanDialog>

<!-- Approves agents or rotates their credentials by selector. A dry run counts the affected agents first. -->
<script lang="ts">
  import { Answer } from '../lib/answer.svelte';
  import { selectorFlag } from '../lib/assignments';
  import { count } from '../lib/text';
  import { trust } from '../lib/trust';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import SelectorInput from './SelectorInput.svelte';

  const { action, onclose }: { action: 'approve' | 'rotate'; onclose: () => void } = $props();
  let selector = $state('');
  const dryRun = new Answer(() => ({ action, selector, dry_run: true }), (decision) => trust.decide(decision));
  const affected = $derived(dryRun.value?.changed ?? 0);
  const why = $derived.by(() => {
    if (!dryRun.value) return dryRun.error?.message ?? 'Counting agents.';
    return affected === 0 ? 'No agents are affected.' : null;
  });
</script>

<ConfirmDialog
  title={action === 'approve' ? 'Approve agents' : 'Rotate credentials'} action="{action === 'approve' ? 'Approve' : 'Rotate for'} {count(affected, 'agent')}"
  command="muster certificates {action} {selectorFlag(selector)}" act={() => trust.decide({ action, selector })} {why} {onclose}>
  <SelectorInput label="Agent selector" value={selector} placeholder="empty matches every agent" oninput={(text) => (selector = text)} />
  {#if action === 'approve'}<p>Approved agents receive everything assigned to them, including secrets. Attributes are self-reported.</p>
  {:else}<p>Each agent is offered a new credential. Its old one works until it connects with the new one.</p>{/if}
</ConfirmDialog>

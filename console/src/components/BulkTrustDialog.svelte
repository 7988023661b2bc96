<!-- Approves agents or rotates their credentials by selector. A dry run counts the affected agents first. -->
<script lang="ts">
  import { asApiError } from '../lib/api';
  import { selectorFlag } from '../lib/assignments';
  import { count } from '../lib/text';
  import { trust } from '../lib/trust';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import SelectorInput from './SelectorInput.svelte';

  const { action, onclose }: { action: 'approve' | 'rotate'; onclose: () => void } = $props();
  const DEBOUNCE_MS = 300;
  let selector = $state('');
  let affected = $state(0);
  let why = $state<string | null>(null);

  async function dryRun(asked: string): Promise<void> {
    try {
      const { changed } = await trust.decide({ action, selector: asked, dry_run: true });
      if (asked === selector) [affected, why] = [changed, changed === 0 ? 'No agents are affected.' : null];
    } catch (cause) {
      if (asked === selector) why = asApiError(cause).message;
    }
  }

  $effect(() => {
    [affected, why] = [0, 'Counting agents.'];
    const timer = setTimeout(dryRun, DEBOUNCE_MS, selector);
    return () => clearTimeout(timer);
  });
</script>

<ConfirmDialog
  title={action === 'approve' ? 'Approve agents' : 'Rotate credentials'} action="{action === 'approve' ? 'Approve' : 'Rotate for'} {count(affected, 'agent')}"
  command="muster certificates {action} {selectorFlag(selector)}" act={() => trust.decide({ action, selector })} {why} {onclose}>
  <SelectorInput label="Agent selector" value={selector} placeholder="empty matches every agent" oninput={(text) => (selector = text)} />
  {#if action === 'approve'}<p>Approved agents receive everything assigned to them, including secrets. Attributes are self-reported.</p>
  {:else}<p>Each agent is offered a new credential. Its old one works until it connects with the new one.</p>{/if}
</ConfirmDialog>

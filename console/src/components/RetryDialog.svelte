<!-- Rolls out an assignment's revision again, optionally accepting the drop in volume that stopped it. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { Answer } from '../lib/answer.svelte';
  import type { Assignment } from '../lib/api';
  import { assignments } from '../lib/assignments';
  import { shellQuote } from '../lib/shell';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Impact from './Impact.svelte';

  interface Props {
    assignment: Assignment;
    /** The configuration's qualified name, and the revision in words. */
    config: string;
    revision: string;
    ondone: () => void;
    onclose: () => void;
  }
  const { assignment, config, revision, ondone, onclose }: Props = $props();
  /** The dialog stays about what it showed when it opened. */
  const shown = untrack(() => assignment);
  const preview = new Answer(() => shown.id, (id) => assignments.preview({ ...shown, config }, id));
  const drops = Object.entries(shown.stage?.observed_drop ?? {});
  let signals = $state<string[]>([]);
  const accepted = $derived(drops.filter(([signal]) => signals.includes(signal)));
  const command = $derived([`muster rollouts retry ${shellQuote(shown.id)}`, ...accepted.map(([signal, percent]) => `--accept-drop ${signal}=${percent}%`)].join(' '));

  async function retry(): Promise<void> {
    await assignments.retry(shown.id, { revision: shown.revision, accept_drop: Object.fromEntries(accepted) }).finally(ondone);
  }
</script>

<ConfirmDialog planning={preview} title="Retry {revision}?" action="Retry rollout" {command} act={retry} {onclose}>
  {#if preview.value}<Impact impact={preview.value.impact} />{:else if preview.error}<p class="muted">Could not check what this deletes or stops.</p>{/if}
  <p>The rollout starts again with its first stage and the same gates.</p>
  {#each drops as [signal, percent] (signal)}
    <label><input type="checkbox" value={signal} data-consent bind:group={signals} /> Accept a drop of up to {percent} % in {signal} for this revision</label>
  {/each}
</ConfirmDialog>

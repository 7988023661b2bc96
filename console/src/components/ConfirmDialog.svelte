<!-- A question before something that changes machines or cannot be undone: what will happen in words, a reason to be
     recorded where one is kept, the name to be typed where there is no way back. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { visible } from '../lib/text';
  import CopyButton from './CopyButton.svelte';
  import Dialog from './Dialog.svelte';
  import Form from './Form.svelte';

  interface Props {
    title: string;
    /** The button, with its reach: "Delete 1 configuration". */
    action: string;
    danger?: boolean;
    /** Asks for a reason, which is given to `act`. */
    reason?: boolean;
    /** Must be typed before the button can be pressed. */
    typed?: string | null;
    /** What is wrong with what was chosen in the dialog; null when nothing is. */
    why?: string | null;
    /** The plan that the dialog shows. The action confirms it, so it waits until the plan has arrived or failed. */
    planning?: { isPending: boolean } | null;
    /** The command that does the same. */
    command?: string | null;
    act: (reason: string) => unknown;
    onclose: () => void;
    children: Snippet;
  }
  const { title, action, danger = false, reason = false, typed = null, why = null, planning = null, command = null, act, onclose, children }: Props = $props();
  let said = $state('');
  let name = $state('');
  const blocked = $derived.by(() => {
    if (why !== null) return why;
    if (planning?.isPending) return 'Checking what this changes.';
    return typed !== null && name.trim() !== typed ? '' : null;
  });
</script>

<Dialog {title} {onclose}>
  <Form name={title} {action} look={danger ? 'danger' : 'primary'} why={blocked} act={() => act(said.trim())} ondone={onclose}>
    {@render children()}
    {#if reason}<label>Reason for the audit log <input class="field" bind:value={said} maxlength="500" autocomplete="off" /></label>{/if}
    {#if typed}<label><span>Type <strong><bdi>{typed}</bdi></strong> to confirm</span> <input class="field" bind:value={name} data-transient autocomplete="off" spellcheck="false" autocapitalize="none" /></label>{/if}
    {#if command}<p class="twin"><span class="muted">or run</span> <code>{visible(command)}</code> <CopyButton text={command} what="command" /></p>{/if}
  </Form>
</Dialog>

<style>
  /* A command breaks rather than being cut. */
  .twin { display: grid; grid-template-columns: auto minmax(0, 1fr) auto; align-items: baseline; gap: var(--u2); }
</style>

<!-- A task's log, polled until it is complete. It follows new output while it is scrolled to the end. -->
<script lang="ts">
  import { tick } from 'svelte';
  import { asApiError, type ApiError } from '../lib/api';
  import { plainText, tasks } from '../lib/tasks';
  import { visible } from '../lib/text';
  import CopyButton from './CopyButton.svelte';
  import Fault from './Fault.svelte';

  const { id, oncomplete }: { id: string; oncomplete?: () => void } = $props();
  const POLL_MS = 700;
  const MAX_CHARS = 500_000;
  let output = $state('');
  let truncated = $state(false);
  let complete = $state(false);
  let error = $state.raw<ApiError | null>(null);
  let box = $state<HTMLElement>();
  const text = $derived(plainText(output));

  async function append(more: string): Promise<void> {
    const atEnd = !box || box.scrollHeight - box.scrollTop - box.clientHeight < 40;
    truncated ||= output.length + more.length > MAX_CHARS;
    output = (output + more).slice(-MAX_CHARS);
    await tick();
    if (box && atEnd) box.scrollTop = box.scrollHeight;
  }

  async function follow(signal: AbortSignal): Promise<void> {
    for (let offset = 0; !signal.aborted;) {
      try {
        const piece = await tasks.log(id, offset);
        error = null;
        offset = piece.next_offset;
        if (piece.text) await append(piece.text);
        if ((complete = piece.complete)) return oncomplete?.();
      } catch (cause) {
        error = asApiError(cause);
        if (error.status >= 400 && error.status < 500) return;
      }
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
  }

  $effect(() => {
    const stop = new AbortController();
    void follow(stop.signal);
    return () => stop.abort();
  });
</script>

<Fault what="Could not load the log" {error} />
{#if text}
  <p class="actions"><CopyButton {text} what="log" />{#if truncated}<span class="muted small">Only the end is shown. The CLI prints all of it.</span>{/if}</p>
  <!-- svelte-ignore a11y_no_noninteractive_tabindex -->
  <pre bind:this={box} role="region" aria-label="Output" tabindex="0">{visible(text)}</pre>
{:else if !error}<p class="muted small" role="status">{complete ? 'No output' : 'Waiting for output'}</p>{/if}

<style>
  pre { max-height: 70vh; margin-top: var(--u2); padding: var(--u2); overflow: auto; background: var(--bg-sunk); border: 1px solid var(--line); border-radius: var(--radius); line-height: 18px; white-space: pre-wrap; overflow-wrap: anywhere; }
</style>

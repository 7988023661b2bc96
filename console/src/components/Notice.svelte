<!-- A message about something that went wrong or needs care: the thing, the reason, the next step; the server's own
     words, when there are more of them, folded. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { visible } from '../lib/text';

  interface Props {
    tone?: 'bad' | 'warn' | 'info';
    title: string;
    /** The server's text, shown whole but folded. */
    raw?: string | null;
    children?: Snippet;
  }
  const { tone = 'info', title, raw = null, children }: Props = $props();
</script>

<div class="notice {tone}" role={tone === 'bad' ? 'alert' : 'status'}>
  <strong>{visible(title)}</strong>
  {#if children}<div>{@render children()}</div>{/if}
  {#if raw}<details><summary>Server response</summary><pre>{visible(raw)}</pre></details>{/if}
</div>

<style>
  .notice {
    padding: var(--u2) var(--u3); border-left: 3px solid var(--accent); border-radius: var(--radius); background: var(--accent-bg);
    font-size: var(--size); overflow-wrap: anywhere;
  }
  .bad { border-color: var(--bad); background: var(--bad-bg); }
  .warn { border-color: var(--warn); background: var(--warn-bg); }
  strong { font-weight: 600; }
  pre { white-space: pre-wrap; padding-top: var(--u1); }
</style>

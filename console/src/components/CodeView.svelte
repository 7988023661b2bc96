<!-- A text file with line numbers, folded when long, its long lines broken. Shows text only: nothing in it is ever run or
     read as markup. -->
<script lang="ts">
  import { hangClass, visible } from '../lib/text';
  import { tokensOf } from '../lib/yaml-tokens';
  import CopyButton from './CopyButton.svelte';

  interface Props {
    text: string;
    /** Its name, for the label and the copy button. */
    name: string;
    /** Lines shown before the rest is folded. */
    fold?: number;
    numbers?: boolean;
  }
  const { text, name, fold = 32, numbers = true }: Props = $props();
  const lines = $derived(visible(text).replace(/\n$/, '').split('\n'));
  const yaml = $derived(/\.ya?ml$|^unnamed file$/.test(name));
  let open = $state(false);
  // Folding a handful of lines away would save nothing.
  const folds = $derived(lines.length > fold + 8);
  const shown = $derived(open || !folds ? lines : lines.slice(0, fold));
  /** From here on lines scroll sideways instead: one text node for each column is two nodes, not twenty thousand. */
  const MOST = 2000;
  const long = $derived(shown.length > MOST);
</script>

<div class="code">
  <div class="copy"><CopyButton {text} what={name} /></div>
  <!-- A region that scrolls must be reachable by keyboard. -->
  <!-- svelte-ignore a11y_no_noninteractive_tabindex -->
  <div class="lines" class:whole={folds && !open} role="region" aria-label={name} tabindex="0">
    {#if long}
      {#if numbers}<pre class="gutter" aria-hidden="true">{shown.map((_, index) => index + 1).join('\n')}</pre>{/if}
      <pre class="text">{shown.join('\n')}</pre>
    {:else}
      <pre class="text" class:numbered={numbers}>{#each shown as line, at (at)}<span class={hangClass(line)}>{#if yaml}{#each tokensOf(line) as [kind, part], index (index)}{#if kind}<span class={kind}>{part}</span>{:else}{part}{/if}{/each}{:else}{line}{/if}{at < shown.length - 1 ? '\n' : ''}</span>{/each}</pre>
    {/if}
  </div>
  {#if folds}
    <button type="button" class="button plain" aria-expanded={open} onclick={() => (open = !open)}>
      {open ? `Show the first ${fold} lines` : `Show all ${lines.length} lines`}
    </button>
  {/if}
</div>

<style>
  .code { position: relative; border: 1px solid var(--line); border-radius: var(--radius); background: var(--bg-sunk); }
  .copy { position: absolute; top: var(--u1); right: var(--u1); }
  .lines { display: flex; overflow: auto; max-height: 80vh; padding: var(--u2) 0; }
  /* So few are shown whole, however long they are. */
  .whole { max-height: none; }
  pre { line-height: 18px; }
  .key { color: var(--accent); }
  .string { color: var(--ok); }
  .literal { color: var(--warn); }
  .comment { color: var(--text-muted); }
  .gutter {
    position: sticky; left: 0; padding: 0 var(--u2) 0 var(--u3); text-align: right; color: var(--text-muted);
    background: var(--bg-sunk); user-select: none;
  }
  .text { flex: 1; min-width: 0; padding: 0 72px 0 var(--u3); tab-size: 4; }
  /* Numbers are no text: they are neither selected nor copied. */
  .numbered { counter-reset: line; }
  .numbered .hang { position: relative; padding-left: calc(5ch + var(--in)); }
  .numbered .hang::before { counter-increment: line; content: counter(line); content: counter(line) / ''; position: absolute; left: 0; width: 3ch; text-indent: 0; text-align: right; color: var(--text-muted); }
  @media (max-width: 480px) {
    .copy { position: static; padding: var(--u1) var(--u1) 0; text-align: right; }
    .text { padding-right: var(--u3); }
  }
</style>

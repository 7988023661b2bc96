<!-- A whole and its parts: one bar, and below it a large number for each part, which can link to its list. -->
<script lang="ts" module>
  import type { Mark } from '../lib/states';

  export interface Share {
    mark: Mark;
    amount: number;
    href?: string;
  }
</script>

<script lang="ts">
  import { number } from '../lib/text';
  import StatusMark from './StatusMark.svelte';

  const { label, shares }: { label: string; shares: Share[] } = $props();
  const shown = $derived(shares.filter(({ amount }) => amount > 0));
</script>

{#if shown.length > 0}
  <div class="breakdown">
    <div class="bar" aria-hidden="true">{#each shown as { mark, amount } (mark.word)}<span class="tone-{mark.tone}" style:flex-grow={amount}></span>{/each}</div>
    <ul aria-label={label}>
      {#each shown as { mark, amount, href } (mark.word)}
        <li><svelte:element this={href ? 'a' : 'span'} class="share" {href}><strong class="figure">{number(amount)}</strong> <StatusMark kind="health" word={mark.word} as={mark} /></svelte:element></li>
      {/each}
    </ul>
  </div>
{/if}

<style>
  .bar { display: flex; gap: 3px; height: 14px; }
  .bar span { min-width: 6px; border-radius: 4px; background: var(--tone-fill); }
  ul { display: flex; flex-wrap: wrap; gap: 0 var(--u4); margin: var(--u2) calc(-1 * var(--u2)) calc(-1 * var(--u2)); }
  .share { display: grid; min-width: 88px; padding: var(--u1) var(--u2); border-radius: var(--radius); color: var(--text); font-size: var(--size); text-decoration: none; }
  a.share:hover { background: var(--bg-hover); }
  @media (max-width: 480px) {
    ul { gap: 0; }
    .share { display: flex; align-items: baseline; gap: 6px; min-width: 0; }
    .figure { font-size: var(--size-lead); line-height: 20px; }
  }
</style>

<!-- One state as shape, word and colour. The shapes differ, so that the mark can be read without colour. -->
<script lang="ts">
  import { qualified, type Condition } from '../lib/conditions';
  import { markOf, type Mark, type MarkKind } from '../lib/states';

  interface Props {
    kind: MarkKind;
    word: string;
    /** In place of the mark of the word: of a state that has more to it. */
    as?: Mark | null;
    /** In place of the word, where the sentence wants another form of it. */
    text?: string | null;
    /** What the agent itself says about it, for the tooltip. */
    detail?: string | null;
    /** Of the object: the mark is green only if none needs attention. */
    conditions?: Condition[];
  }
  const { kind, word, as = null, text = null, detail = null, conditions = [] }: Props = $props();
  const mark = $derived(qualified(as ?? markOf(kind, word), conditions));
</script>

<span class="mark {mark.tone}" class:long={mark.word.includes(',')} title={detail ? `${mark.word}: ${detail}` : mark.means}>
  <svg viewBox="0 0 12 12" width="12" height="12" aria-hidden="true">
    {#if mark.shape === 'disc'}<circle cx="6" cy="6" r="4.5" class="fill" />
    {:else if mark.shape === 'half'}<circle cx="6" cy="6" r="4" class="line" /><path d="M6 2a4 4 0 0 0 0 8z" class="fill" />
    {:else if mark.shape === 'ring'}<circle cx="6" cy="6" r="4" class="line" />
    {:else if mark.shape === 'barred'}<circle cx="6" cy="6" r="4" class="line" /><path d="M3.2 8.8l5.6-5.6" class="line" />
    {:else if mark.shape === 'diamond'}<path d="M6 1l5 5-5 5-5-5z" class="fill" />
    {:else if mark.shape === 'check'}<path d="M2 6.5l2.8 2.8L10 3.5" class="line" />
    {:else if mark.shape === 'cross'}<path d="M2.5 2.5l7 7M9.5 2.5l-7 7" class="line" />
    {:else if mark.shape === 'arrow'}<path d="M2 6h7M6 3l3 3-3 3" class="line" />
    {:else}<path d="M3 6h6" class="line" />{/if}
  </svg><span class="word">{text ?? mark.word}</span>
</span>

<style>
  /* Its base line is that of the word, so that it stands in one line with text beside it, also in a row that is higher. */
  .mark { display: inline-flex; align-items: baseline; align-self: baseline; gap: 6px; white-space: nowrap; }
  .long { white-space: normal; }
  svg { flex: none; align-self: center; }
  .fill { fill: currentColor; }
  .line { fill: none; stroke: currentColor; stroke-width: 1.8; }
  .ok { color: var(--ok); }
  .warn { color: var(--warn); }
  .bad { color: var(--bad); font-weight: 600; }
  .idle { color: var(--idle); }
  .info { color: var(--accent); }
</style>

<!-- A list of facts: name on the left, value on the right. Values that need marks or links come as a snippet. -->
<script lang="ts" module>
  import type { Snippet } from 'svelte';

  export interface Fact {
    name: string;
    value: string | number | null | Snippet;
    /** An identifier or code, set in the code typeface. */
    code?: boolean;
  }
</script>

<script lang="ts">
  import { shortDigests, visible } from '../lib/text';
  import Fingerprint from './Fingerprint.svelte';

  const { facts }: { facts: Fact[] } = $props();
</script>

<dl>
  {#each facts as fact (fact.name)}
    <dt>{fact.name}</dt>
    <dd class:mono={fact.code}>
      {#if typeof fact.value === 'function'}{@render fact.value()}
      {:else if fact.value === null || fact.value === ''}<span class="muted">not reported</span>
      {:else if typeof fact.value === 'string' && shortDigests(fact.value) !== fact.value}<Fingerprint name={visible(shortDigests(fact.value))} text={fact.value} />
      {:else}<bdi>{visible(String(fact.value))}</bdi>{/if}
    </dd>
  {/each}
</dl>

<style>
  dl { display: grid; grid-template-columns: max-content minmax(0, 1fr); font-size: var(--size); }
  dt, dd { padding: var(--u1) 0; }
  dt { color: var(--text-muted); padding-right: var(--u4); }
  dd { overflow-wrap: anywhere; }
  dd.mono { line-height: 20px; }
  @media (max-width: 480px) {
    dl { grid-template-columns: 104px minmax(0, 1fr); }
    dt { padding-right: var(--u2); }
  }
</style>

<!-- What an agent can do, in words; what it cannot, with the reason and the fix. -->
<script lang="ts">
  import type { Ability } from '../lib/capabilities';

  const { abilities }: { abilities: Ability[] } = $props();
  const has = $derived(abilities.filter((ability) => ability.has));
  const lacks = $derived(abilities.filter((ability) => !ability.has));
</script>

{#snippet row(ability: Ability)}
  <li>
    <span class="mark" class:yes={ability.has}>{ability.has ? 'yes' : 'no'}</span>
    <span class="words">{ability.words} <code class="muted">{ability.name}</code></span>
    {#if ability.whyNot}<span class="why muted">{ability.whyNot}</span>{/if}
  </li>
{/snippet}

<ul aria-label="Supported">{#each has as ability (ability.name)}{@render row(ability)}{/each}</ul>
{#if lacks.length > 0}
  <ul aria-label="Not supported">{#each lacks as ability (ability.name)}{@render row(ability)}{/each}</ul>
{/if}

<style>
  li {
    display: grid; grid-template-columns: 32px minmax(0, 1fr); padding: var(--u1) 0; font-size: var(--size);
    border-bottom: 1px solid var(--line);
  }
  .mark { color: var(--text-muted); }
  .yes { color: var(--ok); font-weight: 600; }
  .words { overflow-wrap: anywhere; }
  .why { grid-column: 2; }
</style>

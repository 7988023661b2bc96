<!-- How many agents each gate of a rollout covers. A gate that is on and covers none is a warning. -->
<script lang="ts">
  import type { Schema } from '../lib/openapi';
  import { count, number } from '../lib/text';
  import Prose from './Prose.svelte';

  const { gates }: { gates: Schema['GateCoverage'] | null | undefined } = $props();
  const GATES = [
    ['health', 'Health', 'no healthy agent reports its health'],
    ['components', 'Component health', 'no healthy agent reports its components'],
    ['telemetry', 'Telemetry', 'lost data goes unnoticed'],
  ] as const;
  const listed = new Intl.ListFormat('en-GB');
  const watched = $derived(GATES.filter(([id]) => gates?.[id]).map(([, name]) => name.toLowerCase()));
</script>

{#if gates?.agents === 1}
  <p>
    {watched.length > 0 ? `Gates watch the agent's ${listed.format(watched)}.` : 'No gate watches the agent.'}
    {#if gates.telemetry === 0}Its telemetry is not watched: <Prose text={gates.telemetry_gap ?? 'lost data goes unnoticed'} />.{/if}
  </p>
{:else if gates?.agents}
  <ul aria-label="Gate coverage">
    {#each GATES as [id, name, risk] (id)}
      {@const covered = gates[id]}
      <li class:blind={covered === 0}>{name} gate: <Prose text={covered === null ? 'off' : covered === 0 ? `covers no agent; ${(id === 'telemetry' ? gates.telemetry_gap : null) ?? risk}` : `covers ${number(covered)} of ${count(gates.agents, 'agent')}`} /></li>
    {/each}
    {#if gates.validation !== null}<li>{gates.validation === 0 ? 'No agent' : count(gates.validation, 'agent')} can validate the revision before the first stage</li>{/if}
  </ul>
{/if}

<style>
  ul, p { padding: var(--u2) 0; color: var(--text-muted); font-size: var(--size); }
  .blind { color: var(--warn); font-weight: 600; }
</style>

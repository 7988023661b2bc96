<!-- Agents that connected since this was opened: somebody who follows the guide sees here that it worked. -->
<script lang="ts">
  import { api, type AgentSummary } from '../lib/api';
  import { clock } from '../lib/clock.svelte';
  import { live } from '../lib/live.svelte';
  import { Paced } from '../lib/paced';
  import { agentHref } from '../lib/router.svelte';
  import { oneLine } from '../lib/text';
  import Age from './Age.svelte';
  import StatusMark from './StatusMark.svelte';

  const since = clock.now;
  let arrived = $state.raw<AgentSummary[]>([]);
  const paced = new Paced(1000, async () => {
    const { items } = await api.agents('sort=-connected_since&limit=10');
    arrived = items.filter((agent) => agent.connected_since !== null && Date.parse(agent.connected_since) >= since);
  });

  $effect(() => {
    const leave = live.listen(() => paced.soon());
    return () => {
      leave();
      paced.end();
    };
  });
</script>

<div role="status">
  {#if arrived.length === 0}
    <p class="waiting"><span class="pulse" aria-hidden="true"></span>Waiting for an agent. This list updates automatically.</p>
  {:else}
    <ul aria-label="Just connected">
      {#each arrived as agent (agent.instance_uid)}
        <li>
          <StatusMark kind="agent" word={agent.state} />
          <a href={agentHref(agent.instance_uid)}><bdi>{oneLine(agent.name ?? agent.instance_uid)}</bdi></a>
          <span class="muted">connected <Age time={agent.connected_since} /></span>
        </li>
      {/each}
    </ul>
  {/if}
</div>

<style>
  .waiting { display: flex; align-items: center; gap: var(--u2); }
  .pulse { width: 8px; height: 8px; border-radius: 50%; background: var(--accent); animation: pulse 2s ease-in-out infinite; }
  @keyframes pulse { 50% { opacity: 0.25; } }
  @media (prefers-reduced-motion: reduce) {
    .pulse { animation: none; }
  }
  li { display: flex; flex-wrap: wrap; gap: 0 var(--u3); align-items: baseline; padding: 6px 0; font-size: var(--size); }
  a { overflow-wrap: anywhere; }
</style>

<!-- Forgetting an agent that is gone. It cannot be undone, so the name must be typed; while the agent is connected the
     button says why it is off. -->
<script lang="ts">
  import { api, type AgentDetail } from '../lib/api';
  import { fleet } from '../lib/fleet.svelte';
  import { router } from '../lib/router.svelte';
  import { agentName } from '../lib/sentence';
  import { session } from '../lib/session.svelte';
  import { oneLine } from '../lib/text';
  import ConfirmDialog from './ConfirmDialog.svelte';

  const { agent }: { agent: AgentDetail } = $props();
  const id = $props.id();
  // An odd name may not be typeable, so what is asked for is what is shown: the name in one line, else the id.
  const name = $derived(oneLine(agent.name ?? agent.instance_uid, 60));
  const why = $derived(agent.state === 'disconnected' ? session.whyNot('operator') : 'Only disconnected agents can be forgotten.');
  let asking = $state(false);

  async function forget(): Promise<void> {
    await api.forget(agent.instance_uid);
    fleet.refresh();
    router.go('/agents');
  }
</script>

<div class="forget">
  <button type="button" class="button" disabled={why !== null} aria-describedby="{id}-why" onclick={() => (asking = true)}>Forget agent</button>
  <span class="muted small" id="{id}-why">
    {why ?? 'Removes the agent and its data from the inventory. If it reconnects, it appears as a new agent.'}
  </span>
</div>

{#if asking}
  <ConfirmDialog title="Forget {agentName(agent)}?" action="Forget {name}" danger typed={name} act={forget} onclose={() => (asking = false)}>
    <p>This deletes the agent's data and cannot be undone.</p>
  </ConfirmDialog>
{/if}

<style>
  .forget { display: flex; flex-wrap: wrap; align-items: center; gap: var(--u2) var(--u3); padding-top: var(--u4); border-top: 1px solid var(--line); }
</style>

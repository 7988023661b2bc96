<!-- Forgetting an agent that is gone. It cannot be undone, so the name must be typed; while the agent is connected the
     button says why it is off. -->
<script lang="ts">
  import { api, ApiError, type AgentDetail } from '../lib/api';
  import { fleet } from '../lib/fleet.svelte';
  import { router } from '../lib/router.svelte';
  import { oneLine } from '../lib/text';
  import Dialog from './Dialog.svelte';
  import Fault from './Fault.svelte';

  const { agent }: { agent: AgentDetail } = $props();
  const id = $props.id();
  // An odd name may not be typeable, so what is asked for is what is shown: the name in one line, else the id.
  const name = $derived(oneLine(agent.name ?? agent.instance_uid, 60));
  const gone = $derived(agent.state === 'disconnected');
  let asking = $state(false);
  let typed = $state('');
  let error = $state<ApiError | null>(null);

  async function forget(event: SubmitEvent): Promise<void> {
    event.preventDefault();
    error = null;
    try {
      await api.forget(agent.instance_uid);
      fleet.refresh();
      router.go('/agents');
    } catch (cause) {
      error = cause instanceof ApiError ? cause : new ApiError(0, 'console error', String(cause));
    }
  }
</script>

<div class="forget">
  <button type="button" class="button" disabled={!gone} aria-describedby="{id}-why" onclick={() => ((asking = true), (typed = ''))}>Forget agent</button>
  <span class="muted small" id="{id}-why">
    {gone ? 'Removes the agent and its data from the inventory. If it reconnects, it appears as a new agent.' : 'Only disconnected agents can be forgotten.'}
  </span>
</div>

{#if asking}
  <Dialog title="Forget {name}?" onclose={() => (asking = false)}>
    <form onsubmit={forget}>
      <p>This deletes the agent's data and cannot be undone. Type <strong><bdi>{name}</bdi></strong> to confirm.</p>
      <Fault what="Could not forget the agent" {error} />
      <input class="field" aria-label="Agent name" bind:value={typed} autocomplete="off" spellcheck="false" />
      <button type="submit" class="button danger" disabled={typed.trim() !== name}>Forget {name}</button>
    </form>
  </Dialog>
{/if}

<style>
  .forget { display: flex; flex-wrap: wrap; align-items: center; gap: var(--u2) var(--u3); padding-top: var(--u4); border-top: 1px solid var(--line); }
  form { display: grid; gap: var(--u3); font-size: var(--size); overflow-wrap: anywhere; }
</style>

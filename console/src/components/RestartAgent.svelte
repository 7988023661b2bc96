<!-- Sends a restart command and follows it until the server has observed the outcome. -->
<script lang="ts">
  import { commands, type Restart } from '../lib/agent-commands';
  import { asApiError, type AgentSummary, type ApiError } from '../lib/api';
  import { session } from '../lib/session.svelte';
  import { can } from '../lib/states';
  import { oneLine } from '../lib/text';
  import ActButton from './ActButton.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Fault from './Fault.svelte';

  const { agent }: { agent: AgentSummary } = $props();
  const POLL_MS = 1000;
  const OUTCOMES: Record<string, string> = {
    requested: 'Restart requested. Waiting for the agent.',
    restarted: 'The agent restarted.',
    reconnected: 'The agent reconnected.',
    unhealthy: 'The agent is unhealthy after the restart.',
    'timed out': 'No restart was observed before the timeout.',
  };
  let asking = $state(false);
  let hasQueuedData = $state(false);
  let loseQueues = $state(false);
  let restart = $state.raw<Restart | null>(null);
  let error = $state.raw<ApiError | null>(null);
  const outcome = $derived(restart?.agents[0]?.state);
  const why = $derived.by(() => {
    if (!can(agent, 'AcceptsRestartCommand')) return 'The agent does not accept restart commands.';
    return session.whyNot('operator') ?? (agent.state === 'disconnected' ? 'The agent is offline.' : null);
  });

  function ask(): void {
    hasQueuedData = false;
    loseQueues = false;
    asking = true;
  }

  async function start(): Promise<void> {
    error = null;
    try {
      restart = await commands.restart(agent.instance_uid, loseQueues);
    } catch (cause) {
      hasQueuedData ||= asApiError(cause).status === 409;
      throw cause;
    }
  }

  async function poll(id: string): Promise<void> {
    try {
      restart = await commands.restartStatus(id);
    } catch (cause) {
      [restart, error] = [null, asApiError(cause)];
    }
  }

  $effect(() => {
    if (!restart || restart.done) return;
    const timer = setTimeout(poll, POLL_MS, restart.id);
    return () => clearTimeout(timer);
  });
</script>

<div class="actions">
  <ActButton {why} busy={restart?.done === false} onclick={ask}>Restart</ActButton>
  <span class="small" role="status">{outcome && (OUTCOMES[outcome] ?? `Not restarted: ${outcome}.`)}</span>
</div>
<Fault what="Could not get the outcome of the restart" {error} />

{#if asking}
  <ConfirmDialog
    title="Restart {oneLine(agent.name ?? agent.instance_uid, 60)}?" action="Restart agent" danger={loseQueues}
    command="muster agents restart {agent.instance_uid}{loseQueues ? ' --lose-queues' : ''}" act={start} onclose={() => (asking = false)}>
    <p>The agent may lose data that it has buffered in memory.</p>
    {#if hasQueuedData}<label><input type="checkbox" bind:checked={loseQueues} /> Restart anyway, and lose the queued data</label>{/if}
  </ConfirmDialog>
{/if}

<!-- Sends a restart command and follows it until it has an outcome. -->
<script lang="ts">
  import { commands, type Restart } from '../lib/agent-commands';
  import { asApiError, type AgentSummary } from '../lib/api';
  import { agentName } from '../lib/sentence';
  import { session } from '../lib/session.svelte';
  import { can } from '../lib/states';
  import { Submission } from '../lib/submission.svelte';
  import { visible } from '../lib/text';
  import ActButton from './ActButton.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Fault from './Fault.svelte';

  const { agent }: { agent: AgentSummary } = $props();
  const POLL_MS = 1000;
  const OUTCOMES: Record<string, string> = {
    requested: 'Restart requested',
    executing: 'The agent is restarting',
    restarted: 'The agent restarted',
    failed: 'The restart failed',
    reconnected: 'The agent reconnected',
    unhealthy: 'The restart is not confirmed',
    'timed out': 'The restart timed out',
  };
  let asking = $state(false);
  let hasQueuedData = $state(false);
  let loseQueues = $state(false);
  let restart = $state.raw<Restart | null>(null);
  const polling = new Submission();
  const outcome = $derived.by(() => {
    const result = restart?.agents[0];
    if (!result) return '';
    const words = OUTCOMES[result.state] ?? `Not restarted (${result.state})`;
    return result.detail ? `${words}: ${visible(result.detail)}` : `${words}.`;
  });
  const why = $derived.by(() => {
    if (!can(agent, 'AcceptsRestartCommand')) return 'The agent does not accept restart commands.';
    return session.whyNot('operator') ?? (agent.state === 'disconnected' ? 'The agent is offline.' : null);
  });

  function ask(): void {
    hasQueuedData = false;
    loseQueues = false;
    polling.error = null;
    asking = true;
  }

  async function start(): Promise<void> {
    try {
      restart = await commands.restart(agent.instance_uid, loseQueues);
    } catch (cause) {
      hasQueuedData ||= asApiError(cause).status === 409;
      throw cause;
    }
  }

  async function poll(id: string): Promise<void> {
    if (!(await polling.run(async () => (restart = await commands.restartStatus(id))))) restart = null;
  }

  $effect(() => {
    if (!restart || restart.done) return;
    const timer = setTimeout(poll, POLL_MS, restart.id);
    return () => clearTimeout(timer);
  });
</script>

<div class="actions">
  <ActButton {why} busy={restart?.done === false} onclick={ask}>Restart</ActButton>
  <span class="small" role="status">{outcome}</span>
</div>
<Fault what="Could not get the outcome of the restart" error={polling.error} />

{#if asking}
  <ConfirmDialog
    title="Restart {agentName(agent)}?" action="Restart agent" danger={loseQueues}
    command="muster agents restart {agent.instance_uid}{loseQueues ? ' --lose-queues' : ''}" act={start} onclose={() => (asking = false)}>
    <p>The agent may lose data that it has buffered in memory.</p>
    {#if hasQueuedData}<label><input type="checkbox" data-consent bind:checked={loseQueues} /> Restart anyway, and lose the queued data</label>{/if}
  </ConfirmDialog>
{/if}

<!-- The last lines that an agent under Muster's supervisor printed. They are fetched from the agent on request. -->
<script lang="ts">
  import type { AgentDetail } from '../lib/api';
  import { problemsIn } from '../lib/collector-log';
  import { history } from '../lib/history';
  import { session } from '../lib/session.svelte';
  import { Submission } from '../lib/submission.svelte';
  import { plainText } from '../lib/tasks';
  import { visible } from '../lib/text';
  import ActButton from './ActButton.svelte';
  import CopyButton from './CopyButton.svelte';
  import Fault from './Fault.svelte';

  const { agent, onlyErrors = false }: { agent: AgentDetail; onlyErrors?: boolean } = $props();
  let text = $state<string | null>(null);
  const loading = new Submission();
  const why = $derived(session.whyNot('operator') ?? (agent.state === 'disconnected' ? 'The agent is disconnected.' : null));

  const load = () => loading.run(async () => {
    text = plainText((await history.output(agent.instance_uid)).text);
    if (onlyErrors) text = problemsIn(text).join('\n\n');
  });
</script>

<div class="form">
  {#if text}
    <!-- A region that scrolls must be reachable by keyboard. -->
    <!-- svelte-ignore a11y_no_noninteractive_tabindex -->
    {#key text}<pre role="region" aria-label={onlyErrors ? 'Errors' : 'Output'} tabindex="0" {@attach (node) => node.scrollTo(0, node.scrollHeight)}>{visible(text)}</pre>{/key}
  {:else if text === ''}<p class="muted">The agent has printed {onlyErrors ? 'no errors' : 'nothing'}.</p>{/if}
  <Fault what="Could not fetch the output" error={loading.error} />
  <div class="actions">
    <ActButton {why} busy={loading.busy} onclick={load}>{text === null ? `Show recent ${onlyErrors ? 'errors' : 'output'}` : 'Refresh'}</ActButton>
    {#if text}<CopyButton {text} what="output" />{/if}
  </div>
</div>

<style>
  pre { max-height: 360px; overflow-y: auto; padding: var(--u2); border: 1px solid var(--line); border-radius: var(--radius); background: var(--bg-sunk); white-space: pre-wrap; overflow-wrap: anywhere; }
</style>

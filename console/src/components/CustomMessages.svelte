<!-- Sends custom messages to an agent and lists recent ones in both directions. Requires the operator role. -->
<script lang="ts">
  import { commands, payloadText } from '../lib/agent-commands';
  import type { AgentDetail } from '../lib/api';
  import { shellQuote } from '../lib/shell';
  import { count, oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import ActButton from './ActButton.svelte';
  import Age from './Age.svelte';
  import CodeView from './CodeView.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Fault from './Fault.svelte';

  const { agent }: { agent: AgentDetail } = $props();
  const list = new Watched(() => commands.messages(agent.instance_uid), { repeatMs: 2000 });
  $effect(() => list.follow());
  let draft = $state<{ capability: string; type: string; text: string } | null>(null);

  function compose(): void {
    draft = { capability: agent.custom_capabilities[0] ?? '', type: '', text: '' };
  }
</script>

<Fault what="Could not load custom messages" error={list.error} />
{#each list.value?.items ?? [] as message (message.sequence)}
  <details class="small">
    <summary>
      {message.direction === 'to_agent' ? 'Sent' : 'Received'} <bdi class="mono">{oneLine(message.capability)} {oneLine(message.type)}</bdi>
      <span class="muted">{count(message.size, 'byte')}, <Age time={message.at} /></span>
    </summary>
    {#if message.content === null}<p class="muted">The payload was too large to keep.</p>
    {:else}<CodeView text={payloadText(message.content)} name="payload {message.sequence}" numbers={false} />{/if}
  </details>
{:else}<p class="muted small">No recent messages</p>{/each}
<div class="fields"><ActButton why={agent.state === 'disconnected' ? 'The agent is offline.' : null} onclick={compose}>Send message</ActButton></div>

{#if draft}
  {@const { capability, type, text } = draft}
  <ConfirmDialog
    title="Send custom message" action="Send" act={() => commands.send(agent.instance_uid, capability, type, text).then(() => list.soon())} onclose={() => (draft = null)}
    command="muster agents send {agent.instance_uid} {shellQuote(capability)} {shellQuote(type || 'TYPE')} --data {shellQuote(text)}">
    <label>Capability
      <select class="field" bind:value={draft.capability}>{#each agent.custom_capabilities as value (value)}<option {value}>{oneLine(value)}</option>{/each}</select>
    </label>
    <label>Message type <input class="field" required maxlength="256" bind:value={draft.type} /></label>
    <label>Payload <textarea class="field mono" rows="4" data-secret bind:value={draft.text}></textarea></label>
  </ConfirmDialog>
{/if}

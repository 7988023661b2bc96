<!-- The credential that an agent uses, and any change in progress. -->
<script lang="ts">
  import { ORIGINS, type AgentTrust } from '../lib/trust';
  import Age from './Age.svelte';

  const { agent }: { agent: AgentTrust } = $props();
</script>

{#if agent.credential}
  {agent.credential.kind} <code title={agent.credential.fingerprint}>{agent.credential.fingerprint.slice(0, 12)}</code>
  <span class="detail">{agent.credential.old ? 'being rotated out, ' : ''}expires <Age time={agent.credential.expires_at} /></span>
{:else}{ORIGINS[agent.origin]}{/if}
{#if agent.offered}<span class="detail">new {agent.offered.kind} offered</span>{/if}
{#if agent.csr_fingerprint}<span class="detail">CSR <code>{agent.csr_fingerprint.slice(0, 12)}</code> awaits approval</span>{/if}

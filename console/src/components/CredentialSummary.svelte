<!-- The credential that an agent uses, and any change in progress. -->
<script lang="ts">
  import { ORIGINS, type AgentTrust } from '../lib/trust';
  import Age from './Age.svelte';
  import Fingerprint from './Fingerprint.svelte';

  const { agent }: { agent: AgentTrust } = $props();
</script>

{#if agent.credential}
  {agent.credential.kind}
  <span class="detail">{agent.credential.old ? 'being rotated out, ' : ''}expires <Age time={agent.credential.expires_at} /></span>
  <Fingerprint name="Fingerprint" text={agent.credential.fingerprint} />
{:else}{ORIGINS[agent.origin]}{/if}
{#if agent.offered}<span class="detail">new {agent.offered.kind} offered</span>{/if}
{#if agent.csr_fingerprint}<span class="detail">A certificate signing request awaits approval</span>{/if}

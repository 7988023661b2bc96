<!-- What to do about an agent that does not deliver: read its errors, and correct its configuration. -->
<script lang="ts">
  import type { AgentDetail } from '../lib/api';
  import { configHref } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import AgentOutput from './AgentOutput.svelte';

  const { agent }: { agent: AgentDetail } = $props();
</script>

{#if !session.whyNot('operator')}
  <div class="form">
    {#if agent.custom_capabilities.includes('io.muster.supervisor.output')}<AgentOutput {agent} onlyErrors />{/if}
    {#if agent.config.config}<p><a class="button" href="{configHref(agent.config.config)}/edit">Edit its configuration</a></p>{/if}
  </div>
{/if}

<!-- What a new selector or priority does to a rollout: the agents that leave it, and those that join. -->
<script lang="ts">
  import type { Preview } from '../lib/assignments';
  import { agentHref } from '../lib/router.svelte';
  import { count, number, oneLine } from '../lib/text';
  import Impact from './Impact.svelte';
  import MissingComponents from './MissingComponents.svelte';
  import Notice from './Notice.svelte';

  const { preview }: { preview: Preview } = $props();
  const SHOWN = 10;
  const { leaving, impact, matched } = $derived(preview);
</script>

<p>The selector matches {count(matched, 'agent')}. {impact.summary}</p>
{#if leaving.total > 0}
  <Notice tone="warn" title="{count(leaving.total, 'agent leaves', 'agents leave')} this rollout">
    <ul>
      {#each leaving.items.slice(0, SHOWN) as agent (agent.instance_uid)}
        <li><a href={agentHref(agent.instance_uid)}><bdi>{oneLine(agent.host ?? agent.name ?? agent.instance_uid, 80)}</bdi></a>{agent.connected ? '' : ' (disconnected)'}</li>
      {/each}
      {#if leaving.total > SHOWN}<li>and {number(leaving.total - SHOWN)} more</li>{/if}
    </ul>
  </Notice>
{/if}
<Impact {impact} />
<MissingComponents missing={preview.missing_components} />

<!-- Warns in a preview about agents whose build lacks a component that the configuration needs. -->
<script lang="ts">
  import type { Preview } from '../lib/assignments';
  import { agentHref } from '../lib/router.svelte';
  import { count, number, oneLine } from '../lib/text';
  import Notice from './Notice.svelte';

  const { missing }: { missing: Preview['missing_components'] | undefined } = $props();
  const shown = $derived(missing?.agents.slice(0, 10) ?? []);
</script>

{#if missing?.total}
  <Notice tone="warn" title="Missing components on {count(missing.total, 'agent')}">
    <ul>
      {#each shown as agent (agent.instance_uid)}
        <li>
          <a href={agentHref(agent.instance_uid)}><bdi>{oneLine(agent.name ?? agent.instance_uid, 80)}</bdi></a>
          <bdi>{oneLine(agent.host ?? '', 80)}</bdi> lacks <code>{oneLine(agent.components.join(', '))}</code>
        </li>
      {/each}
      {#if missing.total > shown.length}<li>and {number(missing.total - shown.length)} more</li>{/if}
    </ul>
  </Notice>
{/if}
{#if missing?.unchecked}<p class="muted small">Components were not checked on {count(missing.unchecked, 'agent')} that did not report them.</p>{/if}

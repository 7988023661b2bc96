<!-- A project as a graph: its domains, the services behind them, their volumes, and the hosts that they are on. -->
<script lang="ts">
  import { Box, Globe, HardDrive, Server } from 'lucide';
  import type { Host } from '../lib/hosts';
  import type { Domain } from '../lib/ingress';
  import { mapOf, type Place } from '../lib/project-map';
  import type { Project } from '../lib/services';
  import { oneLine } from '../lib/text';
  import FlowGraph from './FlowGraph.svelte';
  import Icon from './Icon.svelte';
  import StatusMark from './StatusMark.svelte';

  const { project, domains, hosts }: { project: Project; domains: Domain[]; hosts: Host[] } = $props();
  const ICONS = { domain: Globe, service: Box, volume: HardDrive, host: Server };
</script>

{#snippet node({ kind, name, href, state, detail }: Place)}
  <p class="row muted"><Icon icon={ICONS[kind]} size={14} /> <span class="kind">{kind}</span> {#if state}<StatusMark {...state} />{/if}</p>
  <svelte:element this={href ? 'a' : 'p'} class="name cut" {href} title={oneLine(name)}><bdi>{oneLine(name, 120)}</bdi></svelte:element>
  {#if detail}<p class="cut muted">{detail}</p>{/if}
{/snippet}

<FlowGraph label="Map of {project.name}" {...mapOf(project, domains, hosts)} {node} />

<style>
  .row { display: flex; align-items: center; gap: 6px; }
  .kind { flex: 1; }
  /* A box has a fixed height, so a long state must not wrap. */
  .row :global(.mark) { min-width: 0; }
  .row :global(.word) { overflow: hidden; text-overflow: ellipsis; white-space: nowrap; }
  .cut { display: block; overflow: hidden; text-overflow: ellipsis; white-space: nowrap; }
  a.name:hover { text-decoration-line: underline; }
  .name { text-decoration-line: none; color: var(--text); font-size: var(--size-body); line-height: 20px; font-weight: 600; }
</style>

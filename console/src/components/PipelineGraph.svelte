<!-- Pipelines as graphs: receivers fan in to the chain of processors, which fans out to exporters. Left to right where
     there is room, else top to bottom. -->
<script lang="ts">
  import { connects, rates, type Health, type Pipeline, type PipelineNode, type Role } from '../lib/pipelines';
  import { healthWord } from '../lib/states';
  import { oneLine } from '../lib/text';
  import StatusMark from './StatusMark.svelte';

  const { pipelines }: { pipelines: Pipeline[] } = $props();
  const COLUMN_PX = 150;
  let width = $state(0);
</script>

{#snippet marks(change: string | null, health: Health | null)}
  {#if change}<span class="change {change}">{change}</span>{/if}
  {#if health}<StatusMark kind="health" word={healthWord(health.healthy)} detail={oneLine(health.status)} />{/if}
{/snippet}

{#snippet column(nodes: PipelineNode[], role: Role, signal: string)}
  <ul class={role}>
    {#each nodes as node, index (index)}
      <li>
        <div class="node {node.kind} {node.change ?? ''}" class:unhealthy={node.health?.healthy === false}>
          <span class="muted">{node.kind} {oneLine(connects(node, role, pipelines) ?? '')}</span>
          <bdi class="id mono">{oneLine(node.id, 120)}</bdi>
          <span>{@render marks(node.change, node.health)}</span>
          {#each rates(node, role, signal) as { text, loss } (text)}<span class:loss>{`${text} `}</span>{/each}
          {#if node.health?.error}<bdi class="loss">{oneLine(node.health.error, 160)}</bdi>{/if}
        </div>
      </li>
    {/each}
  </ul>
{/snippet}

<div class="graph" bind:clientWidth={width}>
  {#each pipelines as { name, signal, change, health, receivers, processors, exporters }, index (index)}
    <div role="group" aria-label="Pipeline {oneLine(name)}">
      <p class="name"><strong><bdi>{oneLine(name)}</bdi></strong> {@render marks(change, health)}</p>
      <div class="flow" class:across={width >= (processors.length + 2) * COLUMN_PX}>
        {@render column(receivers, 'receivers', signal)}
        {#each processors as processor, at (at)}<span class="edge"></span>{@render column([processor], 'processors', signal)}{/each}
        <span class="edge"></span>
        {@render column(exporters, 'exporters', signal)}
      </div>
    </div>
  {/each}
</div>

<style>
  .graph { display: grid; gap: var(--u4); grid-template-columns: minmax(0, 1fr); --wire: 1px solid var(--line-control); }
  .name { display: flex; flex-wrap: wrap; align-items: baseline; gap: var(--u2); padding-bottom: var(--u1); font-size: var(--size); overflow-wrap: anywhere; }
  .flow { display: flex; flex-direction: column; max-width: 560px; }
  ul { display: flex; flex-wrap: wrap; gap: var(--u2); min-width: 0; }
  li { position: relative; flex: 1 1 120px; display: grid; }
  .node { display: grid; align-content: start; padding: var(--u1) var(--u2); border: var(--wire); border-radius: var(--radius); background: var(--bg-sunk); font-size: var(--size-small); line-height: 18px; overflow-wrap: anywhere; }
  .id { font-weight: 600; }
  .connector { border-radius: var(--u3); }
  .node.added { border-color: var(--ok); background: var(--ok-bg); }
  .node.changed { border-color: var(--warn); background: var(--warn-bg); }
  .node.removed { border-style: dashed; }
  .node.removed, .node.unhealthy { border-color: var(--bad); background: var(--bad-bg); }
  .node.removed .id { text-decoration: line-through; }
  .change { font-size: var(--size-small); font-weight: 600; color: var(--warn); }
  .change.added { color: var(--ok); }
  .change.removed, .loss { color: var(--bad); }

  .edge { position: relative; flex: none; align-self: center; height: var(--u4); border-left: var(--wire); }
  .edge::after { content: ''; position: absolute; right: -3px; bottom: 1px; width: 7px; height: 7px; border-right: var(--wire); border-bottom: var(--wire); rotate: 45deg; }

  .across { flex-direction: row; align-items: center; max-width: none; }
  .across ul { flex: 0 1 190px; display: grid; grid-template-columns: minmax(0, 1fr); }
  .across .edge { width: var(--u6); height: 0; border-left: 0; border-top: var(--wire); }
  .across .edge::after { right: 1px; bottom: -3px; rotate: -45deg; }
  /* Several receivers or exporters hang on a vertical bus, each by a short stub. */
  .across .receivers li:not(:only-child) { padding-right: var(--u3); }
  .across .exporters li:not(:only-child) { padding-left: var(--u3); }
  .across li:not(:only-child)::before { content: ''; position: absolute; top: -4px; bottom: -4px; border-left: var(--wire); }
  .across li:not(:only-child)::after { content: ''; position: absolute; top: 50%; width: var(--u3); border-top: var(--wire); }
  .across li:first-child:not(:only-child)::before { top: 50%; }
  .across li:last-child:not(:only-child)::before { bottom: 50%; }
  .receivers li::before, .receivers li::after { right: 0; }
  .exporters li::before, .exporters li::after { left: 0; }
</style>

<!-- A directed graph laid out by dagre: left to right where it fits, else top to bottom, else in one column. Nodes are HTML, so their text and links work. -->
<script lang="ts" generics="Node extends FlowNode">
  import type { Snippet } from 'svelte';
  import { layOut, stacked, type FlowEdge, type FlowNode } from '../lib/graph-layout';

  interface Props {
    label: string;
    nodes: Node[];
    edges: FlowEdge[];
    node: Snippet<[Node]>;
  }
  const { label, nodes, edges, node }: Props = $props();
  /** Smaller text would be hard to read. */
  const LEAST_SCALE = 0.8;
  const id = $props.id();
  let width = $state(0);
  const across = $derived(layOut(nodes, edges, 'LR'));
  const laid = $derived.by(() => {
    if (width === 0 || width > 900 || across.width * LEAST_SCALE <= width) return across;
    const down = layOut(nodes, edges, 'TB');
    return down.width * LEAST_SCALE <= width ? down : stacked(down, width - 1);
  });
  const scale = $derived(Math.min(1, Math.max(LEAST_SCALE, (width - 1) / laid.width)));
</script>

<!-- A region that scrolls must be reachable by keyboard. -->
<!-- svelte-ignore a11y_no_noninteractive_tabindex -->
<div class="frame" role="group" aria-label={label} tabindex="0" bind:clientWidth={width}>
  <div class="size" style:width="{laid.width * scale}px" style:height="{laid.height * scale}px">
    <div class="canvas" style:scale>
      <svg width={laid.width} height={laid.height} aria-hidden="true">
        <marker {id} viewBox="0 0 8 8" refX="7" refY="4" markerWidth="8" markerHeight="8" markerUnits="userSpaceOnUse" orient="auto"><path d="M0 0l8 4-8 4z" /></marker>
        {#each laid.edges as { path, tone }, at (at)}<path class="edge {tone ?? ''}" d={path} marker-end="url(#{id})" />{/each}
      </svg>
      <ul>
        {#each laid.nodes as placed (placed.key)}
          <li class={placed.tone} style:left="{placed.x}px" style:top="{placed.y}px" style:width="{placed.width}px" style:height="{placed.height}px">{@render node(placed)}</li>
        {/each}
      </ul>
      {#each laid.edges as { label: text, means, tone, x, y }, at (at)}
        {#if text}<span class="label {tone ?? ''}" title={means} style:left="{x}px" style:top="{y}px"><span class="visually-hidden">{means}:</span> {text}</span>{/if}
      {/each}
    </div>
  </div>
</div>

<style>
  .frame { overflow-x: auto; border-radius: var(--radius); background: radial-gradient(var(--line-strong) 1px, transparent 1px) 0 0 / 18px 18px var(--bg-sunk); padding-block: var(--u3); }
  .size { margin: 0 auto; overflow: hidden; }
  .canvas { position: relative; transform-origin: 0 0; font-size: var(--size-small); line-height: 18px; }
  svg { display: block; }
  marker { fill: var(--line-control); }
  .edge { fill: none; stroke: var(--line-control); stroke-width: 1.5; stroke-linejoin: round; }
  .edge.live { stroke: var(--accent-fill); stroke-width: 2; stroke-dasharray: 6 3; animation: flow 1s linear infinite; }
  .edge.bad { stroke: var(--bad); stroke-width: 2; }
  .edge.gone { stroke-dasharray: 2 4; }
  @keyframes flow { to { stroke-dashoffset: -9; } }
  @media (prefers-reduced-motion: reduce) {
    .edge.live { animation: none; }
  }
  li { position: absolute; overflow: hidden; padding: 7px 10px; border: 1px solid var(--line-strong); border-radius: 12px; background: var(--bg); box-shadow: var(--shadow); }
  li.ok { border-color: var(--ok-fill); background: var(--ok-bg); }
  li.warn { border-color: var(--warn-fill); background: var(--warn-bg); }
  li.bad { border-color: var(--bad-fill); background: var(--bad-bg); }
  .label { position: absolute; translate: -50% -50%; padding: 1px var(--u2); border: 1px solid var(--line); border-radius: 10px; background: var(--bg); font-weight: 600; white-space: nowrap; }
  .label.live { border-color: transparent; background: var(--accent-bg); color: var(--accent); }
  .label.bad { border-color: transparent; background: var(--bad-bg); color: var(--bad); }
</style>

<!-- Any JSON value as a tree that can be unfolded: components, statuses and whatever later servers send there. -->
<script lang="ts">
  import { visible } from '../lib/text';
  import DataTree from './DataTree.svelte';

  interface Props {
    value: unknown;
    /** Levels that start open. */
    open?: number;
    depth?: number;
  }
  const { value, open = 1, depth = 0 }: Props = $props();
  const entries = $derived(typeof value === 'object' && value !== null ? Object.entries(value) : []);
  const DEEPEST = 12;

  function isLeaf(item: unknown): boolean {
    return typeof item !== 'object' || item === null || Object.keys(item).length === 0;
  }

  function text(item: unknown): string {
    if (item === null || item === undefined || item === '') return '–';
    if (typeof item === 'object') return Array.isArray(item) ? 'empty list' : 'empty';
    return visible(String(item));
  }
</script>

{#if isLeaf(value)}
  <bdi class="value">{text(value)}</bdi>
{:else if depth > DEEPEST}
  <span class="muted">{entries.length} more below</span>
{:else}
  <ul>
    {#each entries as [key, item] (key)}
      <li>
        {#if isLeaf(item)}
          <span class="leaf"><bdi class="key">{visible(key)}</bdi> <bdi class="value">{text(item)}</bdi></span>
        {:else}
          <details open={depth < open}>
            <summary><bdi class="key">{visible(key)}</bdi> <span class="muted small">({Object.keys(item as object).length})</span></summary>
            <DataTree value={item} {open} depth={depth + 1} />
          </details>
        {/if}
      </li>
    {/each}
  </ul>
{/if}

<style>
  ul { font-size: var(--size); padding-left: 16px; }
  li { padding: 2px 0; overflow-wrap: anywhere; }
  summary { margin-left: -16px; padding-left: 2px; }
  .key { font-weight: 500; }
  .value { color: var(--text-muted); }
</style>

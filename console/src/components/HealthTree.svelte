<!-- The health an agent reports, as the tree it reports it in. What is unhealthy is open, the rest can be opened. -->
<script lang="ts">
  import type { Health } from '../lib/api';
  import type { Schema } from '../lib/openapi';
  import { healthWord } from '../lib/states';
  import { plain, visible } from '../lib/text';
  import Age from './Age.svelte';
  import HealthTree from './HealthTree.svelte';
  import StatusMark from './StatusMark.svelte';

  interface Props {
    name: string;
    health: Health;
    depth?: number;
    /** Exporters that deliver nothing, although the Collector may report them as healthy. */
    failing?: Schema['FailingExporter'][];
  }
  const { name, health, depth = 0, failing = [] }: Props = $props();
  const own = $derived(name.startsWith('pipeline:') ? failing.filter(({ signal }) => name.split('/')[0] === `pipeline:${signal}`) : failing);
  const isFailing = $derived(own.some(({ id }) => depth === 0 || `exporter:${id}` in (health.components ?? {}) || name === `exporter:${id}`));
  const parts = $derived(Object.entries(health.components ?? {}));
  const startsOpen = $derived(depth === 0 || isFailing || holdsTrouble(health));
  const attributes = $derived((health.attributes ?? []).map(({ key, value }) => `${key}=${plain(value)}`));
  /** The Collector's "StatusRecoverableError" is "recoverable error". */
  const status = $derived(health.status.replace(/^Status([A-Z][A-Za-z]+)$/, (_, name: string) => name.replace(/\B(?=[A-Z])/g, ' ').toLowerCase()));
  // Hostile reports nest without end; beyond this the rest is counted, not drawn.
  const DEEPEST = 12;

  function holdsTrouble(node: Health, level = 0): boolean {
    if (!node.healthy) return true;
    return level < DEEPEST && Object.values(node.components ?? {}).some((part) => holdsTrouble(part, level + 1));
  }
</script>

{#snippet line()}
  <StatusMark kind="health" word={healthWord(health.healthy && !isFailing)} text={isFailing ? 'not delivering' : null} />
  <bdi class="name">{visible(name)}</bdi>
  {#if health.status && health.status !== 'StatusOK'}<span class="muted">{visible(status)}</span>{/if}
  {#if health.status_time && (depth === 0 || !health.healthy)}<span class="muted small">reported <Age time={health.status_time} /></span>{/if}
  {#if attributes.length > 0}<span class="muted small"><bdi>{visible(attributes.join(', '))}</bdi></span>{/if}
  {#if health.last_error}<span class="error">{visible(health.last_error)}</span>{/if}
{/snippet}

<div class="node">
  {#if parts.length === 0}
    <div class="leaf">{@render line()}</div>
  {:else}
    <details open={startsOpen}>
      <summary>{@render line()}<span class="muted small">({parts.length})</span></summary>
      <div class="parts">
        {#if depth < DEEPEST}
          {#each parts as [part, child] (part)}<HealthTree name={part} health={child} depth={depth + 1} failing={own} />{/each}
        {:else}<span class="muted">{parts.length} more below</span>{/if}
      </div>
    </details>
  {/if}
</div>

<style>
  .node { font-size: var(--size); }
  .leaf { padding-left: 16px; }
  .leaf, summary { min-height: 28px; padding-block: var(--u1); }
  summary { list-style-position: outside; margin-left: 16px; }
  .name { font-weight: 500; overflow-wrap: anywhere; margin: 0 var(--u2) 0 var(--u1); }
  .parts { margin-left: 5px; padding-left: var(--u3); border-left: 1px solid var(--line); }
  .error { display: block; color: var(--bad); overflow-wrap: anywhere; padding-left: 18px; }
  .muted { overflow-wrap: anywhere; margin-right: var(--u1); }
</style>

<!-- The table of agents. It only draws rows, marks them and asks for another order; keeping rows fresh is
     agent-list.svelte.ts's. -->
<script lang="ts">
  import { columnsOf, DEFAULT_COLUMNS, labelText, revisionParts, revisionText } from '../lib/agent-columns';
  import type { Row } from '../lib/agent-list.svelte';
  import { nextSort } from '../lib/agent-query';
  import type { AgentSummary } from '../lib/api';
  import { concernMark } from '../lib/conditions';
  import type { Column } from '../lib/fold';
  import { agentHref } from '../lib/router.svelte';
  import { configWord, healthWord } from '../lib/states';
  import { oneLine } from '../lib/text';
  import Age from './Age.svelte';
  import StatusMark from './StatusMark.svelte';
  import Table from './Table.svelte';

  interface Props {
    rows: Row[];
    sort: string;
    columns?: string[];
    /** Marked rows by uid. */
    marked?: ReadonlySet<string>;
    onsort: (sort: string) => void;
    onmark?: (uids: string[], on: boolean) => void;
  }
  const { rows, sort, columns = DEFAULT_COLUMNS, marked = new Set(), onsort, onmark }: Props = $props();
  const chosen = $derived(columnsOf(columns.includes('name') ? columns : ['name', ...columns]));
  const shown = $derived<Column[]>([
    ...(onmark ? [{ id: 'mark', head: '', least: 28 }] : []),
    ...chosen.map((column) => ({ ...column, order: direction(column.sort) })),
  ]);
  const all = $derived(rows.length > 0 && rows.every((row) => marked.has(row.agent.instance_uid)));
  const nameOf = (agent: AgentSummary): string => oneLine(agent.name ?? agent.instance_uid);
  const textOf = (id: string, agent: AgentSummary): string => oneLine(columnsOf([id])[0]?.text(agent) ?? '');

  function direction(column: string | null): 'ascending' | 'descending' | undefined {
    if (column === null || sort.replace(/^-/, '') !== column) return undefined;
    return sort.startsWith('-') ? 'descending' : 'ascending';
  }

  /** In the second line only what there is. */
  function has(id: string, { agent }: Row): boolean {
    return id === 'health' ? agent.healthy !== null : columnsOf([id])[0]?.text(agent) !== '';
  }
</script>

{#snippet head(column: Column)}
  {@const by = columnsOf([column.id])[0]?.sort}
  {#if column.id === 'mark'}<input type="checkbox" checked={all} onchange={(event) => onmark?.(rows.map((row) => row.agent.instance_uid), event.currentTarget.checked)} aria-label="Select all rows on this page" />
  {:else if by}
    <button type="button" onclick={() => onsort(nextSort(sort, by))}>{column.head}{#if column.order}<span aria-hidden="true" class="sorted">{column.order === 'ascending' ? '↑' : '↓'}</span>{/if}</button>
  {:else}{column.head}{/if}
{/snippet}

{#snippet cell(id: string, { agent, forgotten }: Row)}
  {#if id === 'mark'}<input type="checkbox" checked={marked.has(agent.instance_uid)} onchange={(event) => onmark?.([agent.instance_uid], event.currentTarget.checked)} aria-label="Select {nameOf(agent)}" />
  {:else if id === 'state'}{#if forgotten}<span class="forgotten">forgotten</span>{:else}<StatusMark kind="agent" word={agent.state} />{/if}
  {:else if id === 'name'}
    <div class="line"><a href={agentHref(agent.instance_uid)} data-row title={nameOf(agent)}><bdi>{nameOf(agent)}</bdi></a>
    {#if agent.namespace}<span class="muted extra"><bdi>{oneLine(agent.namespace)}</bdi></span>{/if}
    {#if agent.replaced_by}<span class="muted extra">replaced</span>{/if}
    {#if agent.replaces}<span class="muted extra" title="replaces {agent.replaces}">replacement</span>{/if}</div>
  {:else if id === 'health'}<StatusMark kind="health" word={healthWord(agent.healthy)} as={concernMark(agent)} detail={agent.health_status && oneLine(agent.health_status)} />
  {:else if id === 'config'}
    {@const [config, revision] = revisionParts(agent)}
    <span class="standing" title={oneLine(revisionText(agent))}>
      <StatusMark kind="config" word={configWord(agent)} detail={agent.config?.reason && oneLine(agent.config.reason)} />
      {#if config}<span class="muted small cut">{oneLine(config)}</span> <span class="muted small">{revision}</span>{/if}
    </span>
  {:else if id === 'last_seen'}<Age time={agent.last_seen} />
  {:else if id === 'connected_since'}<Age time={agent.state === 'disconnected' ? null : agent.connected_since} none="not connected" />
  {:else if id === 'labels'}
    <span title={oneLine(labelText(agent))}>{#each Object.entries(agent.labels ?? {}) as [key, value] (key)}<span class="chip"><bdi>{oneLine(`${key}=${value}`, 60)}</bdi></span>{/each}</span>
  {:else}<bdi title={textOf(id, agent)}>{textOf(id, agent) || '–'}</bdi>{/if}
{/snippet}

<div class="agents">
  <Table caption="Agents" columns={shown} {rows} key={(row) => row.agent.instance_uid} {cell} {head} {has} dense />
</div>

<style>
  .agents :global(th:first-child), .agents :global(td:first-child) { padding-left: var(--u2); }
  .agents :global(th button) { border: 0; padding: 0; background: none; font-size: inherit; color: inherit; cursor: pointer; height: 24px; }
  .agents :global(th button:hover) { color: var(--text); }
  .sorted { margin-left: var(--u1); }
  .agents :global(th.mark), .agents :global(td.mark) { width: 38px; padding-right: 0; }
  input { display: block; margin: 0; accent-color: var(--accent); width: 16px; height: 16px; }
  .agents :global(th.state) { width: 120px; }
  .agents :global(:is(th.version, th.namespace, th.os, th.revision)) { width: 8%; }
  .agents :global(:is(th.labels, th.reason, th.id)) { width: 12%; }
  .agents :global(th.host) { width: 18%; }
  .agents :global(th.health) { width: 104px; }
  .agents :global(th.config) { width: 176px; }
  .agents :global(:is(th.transport, th.last_seen, th.connected_since)) { width: 84px; }
  .agents :global(th.address) { width: 150px; }
  /* When room is short, the configuration's name gives way to its revision. */
  .standing { display: inline-flex; align-items: baseline; gap: var(--u1); max-width: 100%; white-space: nowrap; }
  .cut { min-width: 0; overflow: hidden; text-overflow: ellipsis; }
  .chip { margin-right: var(--u1); }
  a { overflow: hidden; text-overflow: ellipsis; flex: 0 1 auto; }
  a:focus-visible { outline-offset: -2px; }
  .line { display: flex; align-items: baseline; min-width: 0; }
  /* When room is short, the name keeps it. */
  .extra { flex: 0 20 auto; min-width: 0; overflow: hidden; text-overflow: ellipsis; margin-left: var(--u2); font-size: var(--size-small); }
  .agents :global(tr:has(.forgotten) td) { color: var(--text-muted); text-decoration: line-through; }
  @media (max-width: 640px) {
    .extra { display: none; }
    .agents :global(th.state) { width: 112px; }
    .agents :global(th.last_seen) { width: 80px; }
  }
</style>

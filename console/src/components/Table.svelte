<!-- A table of rows. Columns that have no room on this screen fold into a second line of each row, with their heads
     where a value does not tell itself; lib/fold.ts says which. A cell is drawn by the caller, at either place the same. -->
<script lang="ts" generics="Row">
  import type { Snippet } from 'svelte';
  import { fit, type Column } from '../lib/fold';

  interface Props {
    /** What the table holds, for people who cannot see where it stands. */
    caption: string;
    columns: Column[];
    rows: Row[];
    /** What a row is known by, so that it stays the same row when it changes. */
    key: (row: Row) => unknown;
    /** Draws a value by its column; the third is whether it stands in the second line, among words. */
    cell: Snippet<[string, Row, boolean]>;
    /** Draws a head; its words where it is left out. */
    head?: Snippet<[Column]>;
    /** Whether a row has anything to tell in a column: what has not is left out of the second line. */
    has?: (id: string, row: Row) => boolean;
    /** What the row is called in the page, for whoever looks for it; its key where it is left out. */
    mark?: (row: Row) => string;
    /** In place of rows, when there are none. */
    none?: string;
    /** One line for each row, cut where it is too long, as in long lists. */
    dense?: boolean;
  }
  const { caption, columns, rows, key, cell, head, has = () => true, mark = (row) => String(key(row)), none = '', dense = false }: Props = $props();
  let width = $state(0);
  const parts = $derived(fit(columns, width));
  const headClass = (column: Column): string => `${column.id} ${column.number ? 'number' : ''}`;
  const labelOf = (column: Column): string => column.label ?? column.head;
</script>

<div class="table" bind:clientWidth={width}>
  <table class="list" class:dense class:folds={parts.folded.length > 0}>
    <caption class="visually-hidden">{caption}</caption>
    <thead>
      <tr>
        {#each parts.shown as column (column.id)}
          <th scope="col" class={headClass(column)} aria-sort={column.order}>{#if head}{@render head(column)}{:else}{column.head}{/if}</th>
        {/each}
      </tr>
    </thead>
    <tbody>
      {#each rows as row (key(row))}
        {@const below = parts.folded.filter((column) => has(column.id, row))}
        <tr data-key={mark(row)} class:above={below.length > 0}>
          {#each parts.shown as column (column.id)}<td class="{headClass(column)} {column.class ?? ''}">{@render cell(column.id, row, false)}</td>{/each}
        </tr>
        {#if below.length > 0}
          <tr class="below">
            <td colspan={parts.shown.length}>
              <div class="items">{#each below as column (column.id)}<div class="item {column.class ?? ''}">{#if labelOf(column)}<span class="label">{labelOf(column)}</span>{' '}{/if}{@render cell(column.id, row, true)}</div>{/each}</div>
            </td>
          </tr>
        {/if}
      {:else}
        {#if none}<tr><td colspan={parts.shown.length} class="none muted">{none}</td></tr>{/if}
      {/each}
    </tbody>
  </table>
</div>

<style>
  .table { min-width: 0; }
  /* A page's main table has a band as its head, and room for its empty state. */
  .table:not(:global(:is(.section, .panel, dialog) *)) {
    th { border-bottom: 0; background: var(--bg-sunk); }
    th:first-child { border-radius: var(--radius) 0 0 var(--radius); }
    th:last-child { border-radius: 0 var(--radius) var(--radius) 0; }
    :is(th, td):first-child { padding-left: var(--u2); }
    .none { padding-block: 56px; font-size: var(--size-body); text-align: center; }
  }
  /* Both lines are one row to the eye. */
  .list .above td { border-bottom: 0; padding-bottom: 0; }
  .list .below td { padding-top: 0; }
  /* Controls are higher than a line of text. */
  .list .above:has(:global(:is(.button, select))) td { padding-bottom: 6px; }
  .list .below .item :global(.button) { margin-block: 2px; }
  tr.above:hover + .below, .above:has(+ .below:hover) { background: var(--bg-sunk); }
  .list tr.above:focus-within + .below, .list tr.above:has(+ .below:focus-within) { background: var(--accent-bg); }
  .list tr:has(:global(:is(.button, select))) td { vertical-align: middle; }
  .items { display: flex; flex-wrap: wrap; gap: 0 var(--u3); color: var(--text-muted); font-size: var(--size-small); line-height: 18px; }
  .item { min-width: 0; overflow-wrap: anywhere; }
  .item :global(.button.plain) { font-size: inherit; }
  .dense { table-layout: fixed; }
  .dense th, .dense td { height: var(--row); padding-block: 0; vertical-align: middle; white-space: nowrap; overflow: hidden; text-overflow: ellipsis; }
  .dense .above td { height: 28px; }
  .dense .below td { height: auto; padding-bottom: 6px; white-space: normal; }
</style>

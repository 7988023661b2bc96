<!-- Which columns the list shows. The choice is in the address, so that it can be sent to somebody. -->
<script lang="ts">
  import { COLUMNS, DEFAULT_COLUMNS } from '../lib/agent-columns';
  import Dialog from './Dialog.svelte';

  const { columns, onchange, onclose }: { columns: string[]; onchange: (columns: string[]) => void; onclose: () => void } = $props();

  function toggle(id: string, on: boolean): void {
    const chosen = on ? [...columns, id] : columns.filter((one) => one !== id);
    onchange(COLUMNS.map((column) => column.id).filter((one) => chosen.includes(one)));
  }
</script>

<Dialog title="Columns" {onclose}>
  <ul>
    {#each COLUMNS as column (column.id)}
      <li><label><input type="checkbox" checked={columns.includes(column.id)} disabled={column.id === 'name'} onchange={(event) => toggle(column.id, event.currentTarget.checked)} /> {column.head}</label></li>
    {/each}
  </ul>
  <button type="button" class="button" onclick={() => onchange(DEFAULT_COLUMNS)}>Reset to defaults</button>
</Dialog>

<style>
  ul { columns: 2; padding-bottom: var(--u3); font-size: var(--size); }
  label { display: flex; align-items: center; gap: var(--u2); min-height: 28px; }
  input { margin: 0; accent-color: var(--accent); }
</style>

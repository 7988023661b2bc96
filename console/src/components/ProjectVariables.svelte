<!-- The names of the variables that are set on a project. Only the editor shows values. -->
<script lang="ts">
  import type { Schema } from '../lib/openapi';
  import { services } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import ActButton from './ActButton.svelte';
  import Age from './Age.svelte';
  import Fault from './Fault.svelte';
  import Table from './Table.svelte';
  import VariablesDialog from './VariablesDialog.svelte';

  const { project }: { project: string } = $props();
  const COLUMNS = [{ id: 'name', head: 'Name', least: 120, class: 'mono' }, { id: 'set', head: 'Set', least: 170, fold: 1, label: '' }];
  const watched = new Watched(async () => (await services.variables(project)).items);
  $effect(() => watched.follow(['projects', project]));
  let editing = $state(false);

  function close(): void {
    editing = false;
    watched.soon();
  }
</script>

{#snippet cell(id: string, variable: Schema['ProjectVariable'])}
  {#if id === 'name'}{oneLine(variable.name, 80)}
  {:else}<Age time={variable.updated_at} /> <span class="muted">by {oneLine(variable.updated_by, 60)}</span>{/if}
{/snippet}

<Fault what="Could not load variables" error={watched.error} />
{#if watched.value}
  {#if watched.value.length > 0}<Table caption="Variables of {project}" columns={COLUMNS} rows={watched.value} key={({ name }) => name} {cell} />
  {:else}<p class="muted small">None set on the project. A Compose file uses a variable as <code>$&lbrace;NAME&rbrace;</code>. To change a value that is written in the file, select Edit files.</p>{/if}
  <div class="fields"><ActButton why={session.whyNot('operator')} onclick={() => (editing = true)}>Edit variables</ActButton></div>
{/if}

{#if editing}<VariablesDialog {project} onclose={close} />{/if}

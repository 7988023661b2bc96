<!-- The variables of a project: those set on it, and those that its last deployment came with. Reading the latter is
     audited, so it takes a click. -->
<script lang="ts">
  import { asApiError, type ApiError } from '../lib/api';
  import { services, type ProjectSource } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import ActButton from './ActButton.svelte';
  import Age from './Age.svelte';
  import Fault from './Fault.svelte';
  import Table from './Table.svelte';
  import VariableDialog from './VariableDialog.svelte';

  const { project }: { project: string } = $props();
  const COLUMNS = [{ id: 'name', head: 'Name', least: 120, class: 'mono' }, { id: 'set', head: 'Set', least: 170, fold: 1, label: '' }, { id: 'buttons', head: 'Actions', least: 130 }];
  const why = session.whyNot('operator');
  const watched = new Watched(() => services.variables(project));
  $effect(() => watched.follow(['projects', project]));
  const own = $derived(watched.value ?? []);
  /** Undefined until it is read. */
  let source = $state.raw<ProjectSource | null>();
  let error = $state.raw<ApiError | null>(null);
  const names = $derived([...new Set([...own.map(({ name }) => name), ...Object.keys(source?.variables ?? {})])].sort());
  let editing = $state.raw<{ name: string; value: string | null } | null>(null);

  async function open(variable: typeof editing): Promise<void> {
    try {
      source ??= await services.source(project);
      [editing, error] = [variable, null];
    } catch (cause) {
      error = asApiError(cause);
    }
  }
</script>

{#snippet cell(id: string, name: string)}
  {@const set = own.find((one) => one.name === name)}
  {#if id === 'name'}{oneLine(name, 80)}
  {:else if id === 'set'}{#if set}<Age time={set.updated_at} /> <span class="muted">by {oneLine(set.updated_by, 60)}</span>{:else}<span class="muted">with the last deployment</span>{/if}
  {:else if !why}
    <button type="button" class="button plain" aria-label="Change {name}" onclick={() => open({ name, value: set?.value ?? source?.variables[name] ?? '' })}>Change</button>
    {#if set}<button type="button" class="button plain danger" aria-label="Remove {name}" onclick={() => open({ name, value: null })}>Remove</button>{/if}
  {/if}
{/snippet}

<Fault what="Could not load variables" error={watched.error ?? error} />
{#if names.length > 0}<Table caption="Variables of {project}" columns={COLUMNS} rows={names} key={(name) => name} {cell} />
{:else if watched.value}<p class="muted small">None {source === undefined ? 'set on the project' : 'yet'}. A Compose file uses a variable as <code>$&lbrace;NAME&rbrace;</code>. To change a value that is written in the file, select Redeploy.</p>{/if}
{#if watched.value}
  <div class="fields">
    {#if !why && source === undefined}<ActButton onclick={() => open(null)}>Show deployed variables</ActButton>{/if}
    <ActButton {why} onclick={() => open({ name: '', value: '' })}>Add variable</ActButton>
  </div>
{/if}

{#if editing}<VariableDialog {project} variable={editing} deployable={source?.complete ?? false} ondone={() => ((source = undefined), watched.soon())} onclose={() => (editing = null)} />{/if}

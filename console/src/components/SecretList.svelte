<!-- The secrets of a project: names only, for what is in them is shown to nobody again. They are set, set anew and removed. -->
<script lang="ts">
  import { asApiError, type ApiError } from '../lib/api';
  import { isName, NAME_RULE, services, type ProjectSecret } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { number, oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import ActButton from './ActButton.svelte';
  import Age from './Age.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Fault from './Fault.svelte';
  import Table from './Table.svelte';

  const { project }: { project: string } = $props();
  const COLUMNS = [
    { id: 'name', head: 'Name', least: 90 }, { id: 'content', head: 'Value', least: 130, fold: 1, label: '' }, { id: 'used', head: 'Used by', least: 90 }, { id: 'set', head: 'Updated', least: 150, fold: 2 }, { id: 'does', head: 'Actions', least: 76 },
  ];
  const list = new Watched(() => services.secrets(project));
  $effect(() => list.follow(['projects', project]));
  let name = $state('');
  let text = $state('');
  let file = $state.raw<File | null>(null);
  let picker = $state<HTMLInputElement>();
  let error = $state.raw<ApiError | null>(null);
  let removing = $state.raw<ProjectSecret | null>(null);
  let done = $state('');

  const known = $derived(list.value?.some((one) => one.name === name.trim()) ?? false);
  const why = $derived.by(() => {
    const role = session.whyNot('operator');
    if (role) return role;
    if (name.trim() === '') return 'Enter a name.';
    if (!isName(name.trim())) return NAME_RULE;
    return text === '' && !file ? 'Enter a value or choose a file.' : null;
  });

  async function set(event: SubmitEvent): Promise<void> {
    event.preventDefault();
    error = null;
    done = '';
    try {
      await services.setSecret(project, name.trim(), file ? new Uint8Array(await file.arrayBuffer()) : new TextEncoder().encode(text));
      done = name.trim();
      name = text = '';
      file = null;
      if (picker) picker.value = '';
      list.soon();
    } catch (cause) {
      error = asApiError(cause);
    }
  }
  async function remove(): Promise<void> {
    if (removing) await services.removeSecret(project, removing.name).finally(() => list.soon());
  }
</script>

{#snippet cell(id: string, one: ProjectSecret)}
  {#if id === 'name'}{one.name}
  {:else if id === 'content'}<span class="muted">version {one.version}, {number(one.size_bytes)} bytes</span>
  {:else if id === 'used'}{#if one.used_by.length > 0}{one.used_by.join(', ')}{:else}<span class="muted">unused</span>{/if}
  {:else if id === 'set'}<Age time={one.created_at} /> <span class="muted">by {oneLine(one.created_by, 60)}</span>
  {:else if !session.whyNot('operator')}<button type="button" class="button plain danger" aria-label="Remove {one.name}" onclick={() => (removing = one)}>Remove</button>{/if}
{/snippet}

<Fault what="Could not load secrets" error={list.error} />
{#if list.value && list.value.length > 0}
  <Table caption="Secrets of {project}" columns={COLUMNS} rows={list.value} key={(one) => one.name} {cell} />
{:else if list.value}<p class="muted small">No secrets yet. A Compose file with <code>secrets: {'{'}db: {'{'}external: true{'}}'}</code> uses the secret named <code>db</code>.</p>{/if}
<form class="fields" onsubmit={set}>
  <label>Name <input class="field" bind:value={name} autocomplete="off" autocapitalize="none" spellcheck="false" /></label>
  <label>Value <input class="field" type="password" bind:value={text} autocomplete="new-password" disabled={file !== null} /></label>
  <label>or a file <input type="file" bind:this={picker} onchange={(event) => (file = event.currentTarget.files?.[0] ?? null)} /></label>
  <ActButton submit {why}>{known ? 'Update secret' : 'Set secret'}</ActButton>
</form>
<Fault what="Could not save" {error} />
<p class="muted small" role="status">{done ? `${done} is set. ` : ''}Running services receive the new value on their next deployment. Values are never shown again.</p>

{#if removing}
  <ConfirmDialog title="Remove the secret {removing.name}?" action="Remove secret" danger typed={removing.name} command="muster secrets rm {shellQuote(`${project}/${removing.name}`)}" act={remove} onclose={() => (removing = null)}>
    <p>{removing.name} of {project}: existing replicas keep it until they are replaced; new deployments cannot reference it.{removing.used_by.length > 0 ? ` Used by ${removing.used_by.join(', ')}.` : ''}</p>
  </ConfirmDialog>
{/if}

<style>
  input[type='file'] { min-width: 0; max-width: 220px; }
</style>

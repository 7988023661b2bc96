<!-- The secrets of a project: names only, for what is in them is shown to nobody again. They are set, set anew and removed. -->
<script lang="ts">
  import { CREATE, type ApiError } from '../lib/api';
  import { isName, NAME_RULE, services, type ProjectSecret } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { number, oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import Age from './Age.svelte';
  import ConfirmButton from './ConfirmButton.svelte';
  import Fault from './Fault.svelte';
  import Form from './Form.svelte';
  import Table from './Table.svelte';

  /** With `ofPreviews`, `project` holds the secrets of a project's previews, and exists only once something is set in it. */
  const { project, ofPreviews = false }: { project: string; ofPreviews?: boolean } = $props();
  const COLUMNS = [
    { id: 'name', head: 'Name', least: 90 }, { id: 'content', head: 'Value', least: 130, fold: 1, label: '' }, { id: 'used', head: 'Used by', least: 90 }, { id: 'set', head: 'Updated', least: 150, fold: 2 }, { id: 'does', head: 'Actions', least: 150, fold: 3, label: '' },
  ];
  const list = new Watched(() => services.secrets(project).catch((error: ApiError) => (ofPreviews && error.status === 404 ? [] : Promise.reject(error))));
  $effect(() => list.follow(['projects', project]));
  let name = $state('');
  let text = $state('');
  let file = $state.raw<File | null>(null);
  let picker = $state<HTMLInputElement>();
  let done = $state('');

  /** The row whose Update button filled the form. Any other name is only added. */
  let picked = $state.raw<ProjectSecret | null>(null);
  const replaced = $derived(picked?.name === name.trim() ? picked : null);
  let field: HTMLInputElement;
  const why = $derived.by(() => {
    const role = session.whyNot('operator');
    if (role) return role;
    if (name.trim() === '') return 'Enter a name.';
    if (!isName(name.trim())) return NAME_RULE;
    return text === '' && !file ? 'Enter a value or choose a file.' : null;
  });

  async function set(): Promise<void> {
    done = '';
    await services.setSecret(project, name.trim(), file ? new Uint8Array(await file.arrayBuffer()) : new TextEncoder().encode(text), replaced ? replaced.etag : CREATE);
    done = name.trim();
    name = text = '';
    file = picked = null;
    if (picker) picker.value = '';
    await list.now();
  }
  function pick(one: ProjectSecret): void {
    picked = one;
    name = one.name;
    field.focus();
  }
  const remove = (one: ProjectSecret) => services.removeSecret(project, one).finally(() => list.soon());
</script>

{#snippet cell(id: string, one: ProjectSecret)}
  {#if id === 'name'}{one.name}
  {:else if id === 'content'}<span class="muted">version {one.version}, {number(one.size_bytes)} bytes</span>
  {:else if id === 'used'}{#if one.used_by.length > 0}{one.used_by.join(', ')}{:else}<span class="muted">{ofPreviews ? 'all previews' : 'unused'}</span>{/if}
    {#if one.outdated_in.length > 0}<span class="detail">{one.outdated_in.join(', ')} {one.outdated_in.length === 1 ? 'keeps' : 'keep'} an earlier version until the next deployment</span>{/if}
  {:else if id === 'set'}<Age time={one.created_at} /> <span class="muted">by {oneLine(one.created_by, 60)}</span>
  {:else if !session.whyNot('operator')}
    <button type="button" class="button plain" aria-label="Update {one.name}" onclick={() => pick(one)}>Update</button>
    <ConfirmButton
      label="Remove" look="plain danger" name="Remove {one.name}" offered={one.used_by.length === 0} title="Remove the secret {one.name}?" action="Remove secret" danger typed={one.name}
      command="muster secrets rm {shellQuote(`${project}/${one.name}`)}" item={one} act={remove}>
      {#if ofPreviews}<p>Previews that mount {one.name} are not deployed until it is set again.</p>
      {:else}<p>No service of {project} mounts {one.name}, and new deployments will not be able to.</p>{/if}
    </ConfirmButton>
  {/if}
{/snippet}

<Fault what="Could not load secrets" error={list.error} />
{#if list.value && list.value.length > 0}
  <Table caption="Secrets of {project}" columns={COLUMNS} rows={list.value} key={(one) => one.name} {cell} />
{:else if list.value}<p class="muted small">No secrets yet. A Compose file with <code>secrets: {'{'}db: {'{'}external: true{'}}'}</code> uses the secret named <code>db</code>.</p>{/if}
<Form row name="secret" action={replaced ? 'Update secret' : 'Set secret'} {why} act={set} what="Could not save" advice="Nothing was changed. To replace their value, select Update in its row again.">
  <label>Name <input class="field" bind:value={name} autocomplete="off" autocapitalize="none" spellcheck="false" /></label>
  <label>Value <input class="field" type="password" bind:this={field} bind:value={text} autocomplete="new-password" disabled={file !== null} /></label>
  <label>or a file <input type="file" bind:this={picker} onchange={(event) => (file = event.currentTarget.files?.[0] ?? null)} /></label>
</Form>
<p class="muted small" role="status">{done ? `${done} is set. ` : ''}{ofPreviews ? 'Previews are deployed again with a new value.' : 'Running services receive the new value on their next deployment.'} Values are never shown again.</p>

<style>
  input[type='file'] { min-width: 0; max-width: 220px; }
</style>

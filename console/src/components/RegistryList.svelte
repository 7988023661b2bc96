<!-- What hosts pull images of private registries with. Passwords come in and are shown to nobody again. -->
<script lang="ts">
  import { CREATE, type Version } from '../lib/api';
  import { services, type Registry } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import Age from './Age.svelte';
  import ConfirmButton from './ConfirmButton.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Fault from './Fault.svelte';
  import Form from './Form.svelte';
  import Table from './Table.svelte';

  const COLUMNS = [
    { id: 'registry', head: 'Registry', least: 130 }, { id: 'user', head: 'User', least: 90 }, { id: 'grant', head: 'Granted to', least: 150, fold: 1 },
    { id: 'set', head: 'Updated', least: 150, fold: 2 }, { id: 'does', head: 'Actions', least: 215, fold: 3, label: '' },
  ];
  const list = new Watched(() => services.registries());
  $effect(() => list.follow());
  const grants = new Watched(() => services.registryGrants());
  $effect(() => grants.follow());
  type GrantForm = { registry: string; hosts: string; projects: string; etag: Version };
  let granting = $state<GrantForm | null>(null);
  let form = $state({ registry: '', username: '', password: '' });
  /** The row whose Replace button filled the form. Any other registry is only added. */
  let picked = $state.raw<Registry | null>(null);
  const replaced = $derived(picked?.registry === form.registry.trim() ? picked : null);
  let password: HTMLInputElement;
  const role = $derived(session.whyNot('admin'));
  const why = $derived(role ?? (form.registry.trim() && form.username.trim() && form.password ? null : 'Enter a registry, user and password.'));

  async function set(): Promise<void> {
    await services.setRegistry(form.registry.trim(), form.username.trim(), form.password, replaced ? replaced.etag : CREATE);
    form = { registry: '', username: '', password: '' };
    picked = null;
    await Promise.all([list.now(), grants.now()]);
  }
  function pick(one: Registry): void {
    picked = one;
    form = { ...form, registry: one.registry, username: one.username };
    password.focus();
  }
  function grantOf(registry: string): GrantForm | null {
    const found = grants.value?.find((one) => one.registry === registry);
    return found ? { registry, hosts: found.hosts.join(','), projects: found.projects.join(','), etag: found.etag } : null;
  }
  const names = (text: string): string[] => text.split(/[\s,]+/).filter(Boolean);
  const flag = (text: string): string => shellQuote(names(text).join(','));
  const grant = () => granting && services.grantRegistry(granting.registry, names(granting.hosts), names(granting.projects), granting.etag).finally(() => grants.soon());
  const remove = (one: Registry) => services.removeRegistry(one).finally(() => list.soon());
</script>

{#snippet cell(id: string, one: Registry)}
  {#if id === 'registry'}<bdi>{oneLine(one.registry, 120)}</bdi>
  {:else if id === 'user'}<bdi>{oneLine(one.username, 80)}</bdi>
  {:else if id === 'grant'}
    {@const now = grantOf(one.registry)}
    {#if now}hosts {oneLine(now.hosts || 'none', 120)}; projects {oneLine(now.projects || 'none', 120)}{/if}
  {:else if id === 'set'}<Age time={one.created_at} /> <span class="muted">by {oneLine(one.created_by, 60)}</span>
  {:else if !role}
    <button type="button" class="button plain" aria-label="Grant {one.registry}" onclick={() => (granting = grantOf(one.registry))}>Grant</button>
    <button type="button" class="button plain" aria-label="Replace {one.registry}" onclick={() => pick(one)}>Replace</button>
    <ConfirmButton
      label="Remove" look="plain danger" name="Remove {one.registry}" title="Remove the registry {one.registry}?" action="Remove registry" danger typed={one.registry}
      command="muster registries rm {shellQuote(one.registry)}" item={one} act={remove}>
      <p>Hosts will pull from {one.registry} anonymously, so images that require {one.username} will fail to pull. Running containers are not affected.</p>
    </ConfirmButton>
  {/if}
{/snippet}

<Fault what="Could not load registries" error={list.error ?? grants.error} />
{#if list.value && list.value.length > 0}
  <Table caption="Registries" columns={COLUMNS} rows={list.value} key={(one) => one.registry} {cell} />
{:else if list.value}<p class="muted small">No registry credentials. Public images do not need any.</p>{/if}
<Form row name="registry" action={replaced ? 'Replace credential' : 'Save registry'} {why} act={set} what="Could not save" advice="Nothing was changed. To replace their credential, select Replace in its row again.">
  <label>Registry <input class="field" bind:value={form.registry} placeholder="registry.example:5000" autocomplete="off" autocapitalize="none" spellcheck="false" /></label>
  <label>User <input class="field" bind:value={form.username} autocomplete="off" autocapitalize="none" spellcheck="false" /></label>
  <label>Password or token <input class="field" type="password" bind:this={password} bind:value={form.password} autocomplete="new-password" /></label>
</Form>

{#if granting}
  <ConfirmDialog title="Grant the credential for {granting.registry}" action="Save grant" command="muster registries grant {shellQuote(granting.registry)} --hosts {flag(granting.hosts)} --projects {flag(granting.projects)}" act={grant} onclose={() => (granting = null)}>
    <p>A listed host receives the password when it runs or builds a listed project. Separate names with commas. <code>@admin</code> means the hosts that an admin added, <code>@unscoped</code> the projects in no team's scope, and <code>@all</code> means all.</p>
    <label>Hosts <input class="field" bind:value={granting.hosts} autocomplete="off" autocapitalize="none" spellcheck="false" /></label>
    <label>Projects <input class="field" bind:value={granting.projects} autocomplete="off" autocapitalize="none" spellcheck="false" /></label>
  </ConfirmDialog>
{/if}

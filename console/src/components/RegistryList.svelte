<!-- What hosts pull images of private registries with. Passwords come in and are shown to nobody again. -->
<script lang="ts">
  import { asApiError, type ApiError } from '../lib/api';
  import { services, type Registry } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import ActButton from './ActButton.svelte';
  import Age from './Age.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Fault from './Fault.svelte';
  import Table from './Table.svelte';

  const COLUMNS = [
    { id: 'registry', head: 'Registry', least: 130 }, { id: 'user', head: 'User', least: 90 }, { id: 'grant', head: 'Granted to', least: 150, fold: 1 },
    { id: 'set', head: 'Updated', least: 150, fold: 2 }, { id: 'does', head: 'Actions', least: 140 },
  ];
  const list = new Watched(() => services.registries());
  $effect(() => list.follow());
  const grants = new Watched(() => services.registryGrants());
  $effect(() => grants.follow());
  let granting = $state<{ registry: string; hosts: string; projects: string } | null>(null);
  let form = $state({ registry: '', username: '', password: '' });
  let error = $state.raw<ApiError | null>(null);
  let removing = $state.raw<Registry | null>(null);
  const role = $derived(session.whyNot('admin'));
  const why = $derived(role ?? (form.registry.trim() && form.username.trim() && form.password ? null : 'Enter a registry, user and password.'));

  async function set(event: SubmitEvent): Promise<void> {
    event.preventDefault();
    error = null;
    try {
      await services.setRegistry(form.registry.trim(), form.username.trim(), form.password);
      form = { registry: '', username: '', password: '' };
      list.soon();
      grants.soon();
    } catch (cause) {
      error = asApiError(cause);
    }
  }
  function grantOf(registry: string): { registry: string; hosts: string; projects: string } | null {
    const found = grants.value?.find((one) => one.registry === registry);
    return found ? { registry, hosts: found.hosts.join(','), projects: found.projects.join(',') } : null;
  }
  const names = (text: string): string[] => text.split(/[\s,]+/).filter(Boolean);
  const flag = (text: string): string => shellQuote(names(text).join(','));
  async function grant(): Promise<void> {
    if (granting) await services.grantRegistry(granting.registry, names(granting.hosts), names(granting.projects)).finally(() => grants.soon());
  }
  async function remove(): Promise<void> {
    if (removing) await services.removeRegistry(removing.registry).finally(() => list.soon());
  }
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
    <button type="button" class="button plain danger" aria-label="Remove {one.registry}" onclick={() => (removing = one)}>Remove</button>
  {/if}
{/snippet}

<Fault what="Could not load registries" error={list.error ?? grants.error} />
{#if list.value && list.value.length > 0}
  <Table caption="Registries" columns={COLUMNS} rows={list.value} key={(one) => one.registry} {cell} />
{:else if list.value}<p class="muted small">No registry credentials. Public images do not need any.</p>{/if}
<form class="fields" onsubmit={set}>
  <label>Registry <input class="field" bind:value={form.registry} placeholder="registry.example:5000" autocomplete="off" autocapitalize="none" spellcheck="false" /></label>
  <label>User <input class="field" bind:value={form.username} autocomplete="off" autocapitalize="none" spellcheck="false" /></label>
  <label>Password or token <input class="field" type="password" bind:value={form.password} autocomplete="new-password" /></label>
  <ActButton submit {why}>Save registry</ActButton>
</form>
<Fault what="Could not save" {error} />

{#if granting}
  <ConfirmDialog title="Grant the credential for {granting.registry}" action="Save grant" command="muster registries grant {shellQuote(granting.registry)} --hosts {flag(granting.hosts)} --projects {flag(granting.projects)}" act={grant} onclose={() => (granting = null)}>
    <p>A listed host receives the password when it runs or builds a listed project. Separate names with commas. <code>@admin</code> means the hosts that an admin added, <code>@unscoped</code> the projects in no team's scope, and <code>@all</code> means all.</p>
    <div class="fields">
      <label>Hosts <input class="field" bind:value={granting.hosts} autocomplete="off" autocapitalize="none" spellcheck="false" /></label>
      <label>Projects <input class="field" bind:value={granting.projects} autocomplete="off" autocapitalize="none" spellcheck="false" /></label>
    </div>
  </ConfirmDialog>
{/if}

{#if removing}
  <ConfirmDialog title="Remove the registry {removing.registry}?" action="Remove registry" danger typed={removing.registry} command="muster registries rm {shellQuote(removing.registry)}" act={remove} onclose={() => (removing = null)}>
    <p>Hosts will pull from {removing.registry} anonymously, so images that require {removing.username} will fail to pull. Running containers are not affected.</p>
  </ConfirmDialog>
{/if}

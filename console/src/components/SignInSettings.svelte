<!-- For admins: the identity provider, what its groups may do, password login, and how each user signs in. -->
<script lang="ts">
  import { ROLES } from '../lib/access';
  import type { Role } from '../lib/api';
  import type { Schema } from '../lib/openapi';
  import { scopeWords, type Scope } from '../lib/scopes';
  import { signIn, type SsoGroup } from '../lib/sign-in';
  import { oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import ActButton from './ActButton.svelte';
  import Age from './Age.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Fault from './Fault.svelte';
  import KeyValues from './KeyValues.svelte';
  import ScopeFields from './ScopeFields.svelte';
  import Section from './Section.svelte';
  import SsoProviderDialog from './SsoProviderDialog.svelte';
  import Table from './Table.svelte';

  const GROUPS = [{ id: 'name', head: 'Group', least: 100 }, { id: 'role', head: 'Role', least: 80 }, { id: 'scope', head: 'Scope', least: 140, fold: 1 }, { id: 'buttons', head: 'Actions', least: 130, fold: 2, label: '' }];
  const USERS = [{ id: 'name', head: 'User', least: 100 }, { id: 'method', head: 'Signs in with', least: 200, fold: 1, label: '' }, { id: 'buttons', head: 'Actions', least: 150 }];
  const watched = new Watched(signIn.settings);
  $effect(() => watched.follow());
  let editing = $state(false);
  let group = $state<{ name: string; role: Role; scope: Scope | null; stored: boolean } | null>(null);
  let question = $state.raw<{ title: string; action: string; text: string; act: () => Promise<unknown> } | null>(null);

  const ask = (title: string, action: string, text: string, act: () => Promise<unknown>): void => void (question = { title, action, text, act });
  const askAboutPasswords = (on: boolean): void => ask(
    `Turn ${on ? 'on' : 'off'} password login?`, `Turn ${on ? 'on' : 'off'}`,
    on ? 'Local users can sign in with their passwords again.' : 'Local users are signed out and cannot sign in. If the provider fails, recovery needs access to the server’s machine.', () => signIn.setPasswordLogin(on));
</script>

{#snippet groupCell(id: string, { name, role, scope }: SsoGroup)}
  {#if id === 'name'}<bdi>{oneLine(name)}</bdi>
  {:else if id === 'role'}{role}
  {:else if id === 'scope'}<bdi>{oneLine(scopeWords(scope), 300)}</bdi>
  {:else}
    <button type="button" class="button plain" aria-label="Edit {name}" onclick={() => (group = { name, role, scope: scope ?? null, stored: true })}>Edit</button>
    <button type="button" class="button plain danger" aria-label="Remove {name}" onclick={() => ask(`Remove the group ${oneLine(name)}?`, 'Remove group', 'Its members lose what it grants at once.', () => signIn.removeGroup(name))}>Remove</button>
  {/if}
{/snippet}

{#snippet userCell(id: string, { name, totp, sso }: Schema['SignInUser'])}
  {#if id === 'name'}<bdi>{oneLine(name)}</bdi>
  {:else if id === 'method' && sso}
    single sign-on, {#if sso.access_until}confirmed <Age time={sso.confirmed_at} />{:else}access has ended{/if}
    <bdi class="detail">{oneLine(sso.error ?? `groups: ${sso.groups.join(', ') || 'none'}`, 300)}</bdi>
  {:else if id === 'method'}password{totp ? ' and second factor' : ''}
  {:else if totp}
    <button type="button" class="button plain" aria-label="Reset second factor of {name}" onclick={() => ask(`Reset the second factor of ${name}?`, 'Reset second factor', 'The password alone is enough to sign in until the user sets up another.', () => signIn.resetTotp(name))}>Reset second factor</button>
  {/if}
{/snippet}

<Fault what="Could not load the sign-in settings" error={watched.error} />
{#if watched.value}
  {@const { provider, groups, users, password_login: passwords } = watched.value}
  <Section title="Single sign-on">
    {#if provider}
      <KeyValues facts={[
        { name: 'Issuer', value: provider.issuer, code: true }, { name: 'Client ID', value: provider.client_id, code: true },
        { name: 'Access', value: `checked every ${provider.check_every}; kept for ${provider.outage_limit} if the provider is unreachable` }, { name: 'Password login', value: passwords ? 'on' : 'off' },
      ]} />
    {:else}<p class="muted small">Not configured. Any OpenID Connect provider works, and its groups decide who gets which role.</p>{/if}
    <div class="fields">
      <ActButton onclick={() => (editing = true)}>{provider ? 'Edit' : 'Set'} provider</ActButton>
      {#if provider}
        <ActButton onclick={() => askAboutPasswords(!passwords)}>Turn {passwords ? 'off' : 'on'} password login</ActButton>
        <ActButton look="danger" onclick={() => ask('Remove the provider?', 'Remove provider', 'All of its users lose access at once.', signIn.removeProvider)}>Remove provider</ActButton>
      {/if}
    </div>
  </Section>
  {#if provider || groups.length > 0}
    <Section title="Group mappings">
      <Table caption="Groups" columns={GROUPS} rows={groups} key={({ name }) => name} cell={groupCell} none="No groups, so nobody can sign in through the provider." />
      <div class="fields"><ActButton onclick={() => (group = { name: '', role: 'viewer', scope: null, stored: false })}>Add group</ActButton></div>
    </Section>
  {/if}
  <Section title="How users sign in"><Table caption="Users" columns={USERS} rows={users} key={({ name }) => name} cell={userCell} /></Section>
  {#if editing}<SsoProviderDialog settings={watched.value} ondone={() => watched.soon()} onclose={() => (editing = false)} />{/if}
{/if}

{#if group}
  {@const { name, role, scope } = group}
  <ConfirmDialog title="Group mapping" action="Save group" act={() => signIn.setGroup({ name: name.trim(), role, scope }).then(() => watched.now())} onclose={() => (group = null)}>
    <div class="form">
      <label>Group at the provider <input class="field" required readonly={group.stored} bind:value={group.name} autocomplete="off" autocapitalize="none" /></label>
      <label>Role <select class="field" bind:value={group.role}>{#each ROLES as one (one)}<option>{one}</option>{/each}</select></label>
      <ScopeFields bind:scope={group.scope} />
    </div>
  </ConfirmDialog>
{/if}
{#if question}
  {@const { title, action, text, act } = question}
  <ConfirmDialog {title} {action} danger act={() => act().then(() => watched.now())} onclose={() => (question = null)}><p>{text}</p></ConfirmDialog>
{/if}

<!-- For admins: the identity provider, what its groups may do, password login, and how each user signs in. -->
<script lang="ts">
  import { ROLES } from '../lib/access';
  import { CREATE, type Role, type Version } from '../lib/api';
  import type { Schema } from '../lib/openapi';
  import { scopeWords, type Scope } from '../lib/scopes';
  import { session } from '../lib/session.svelte';
  import { signIn, type SsoGroup } from '../lib/sign-in';
  import { oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import ActButton from './ActButton.svelte';
  import Age from './Age.svelte';
  import ConfirmButton from './ConfirmButton.svelte';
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
  let group = $state<{ name: string; role: Role; scope: Scope | null; version: Version } | null>(null);
  const save = (request: Promise<unknown>) => request.then(() => watched.now());
  const own = $derived(watched.value?.users.find(({ name }) => name === session.user?.name));
</script>

{#snippet groupCell(id: string, { name, role, scope }: SsoGroup)}
  {#if id === 'name'}<bdi>{oneLine(name)}</bdi>
  {:else if id === 'role'}{role}
  {:else if id === 'scope'}<bdi>{oneLine(scopeWords(scope), 300)}</bdi>
  {:else}
    <button type="button" class="button plain" aria-label="Edit {name}" onclick={() => (group = { name, role, scope: scope ?? null, version: watched.value?.etag })}>Edit</button>
    <ConfirmButton
      label="Remove" look="plain danger" name="Remove {name}" title="Remove the group {oneLine(name)}?" action="Remove group" danger
      item={watched.value} act={(shown) => shown && save(signIn.removeGroup(name, shown))}>
      <p>Its members lose what it grants at once.</p>
    </ConfirmButton>
  {/if}
{/snippet}

{#snippet userCell(id: string, { name, totp, sso }: Schema['SignInUser'])}
  {#if id === 'name'}<bdi>{oneLine(name)}</bdi>
  {:else if id === 'method' && sso}
    single sign-on, {#if sso.access_until}confirmed <Age time={sso.confirmed_at} />{:else}access has ended{/if}
    <bdi class="detail">{oneLine(sso.error ?? `groups: ${sso.groups.join(', ') || 'none'}`, 300)}</bdi>
  {:else if id === 'method'}password{totp ? ' and second factor' : ''}
  {:else if totp}
    <ConfirmButton
      label="Reset second factor" look="plain" name="Reset second factor of {name}"
      title="Reset the second factor of {name}?" action="Reset second factor" danger act={() => save(signIn.resetTotp(name))}>
      <p>The password alone is enough to sign in until the user sets up another.</p>
    </ConfirmButton>
  {/if}
{/snippet}

<Fault what="Could not load the sign-in settings" error={watched.error} />
{#if watched.value}
  {@const { provider, groups, users, password_login: passwords, require_totp: required } = watched.value}
  {@const change = required ? 'Make the second factor optional' : 'Require a second factor'}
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
        {@const turn = passwords ? 'Turn off' : 'Turn on'}
        <ConfirmButton
          label="{turn} password login" title="{turn} password login?" action={turn} danger
          item={watched.value} act={(shown) => save(signIn.setPasswordLogin({ enabled: !shown.password_login }, shown.etag))}>
          <p>{passwords ? 'Local users are signed out and cannot sign in. If the provider fails, recovery needs access to the server’s machine.' : 'Local users can sign in with their passwords again.'}</p>
        </ConfirmButton>
        <ConfirmButton label="Remove provider" look="danger" title="Remove the provider?" action="Remove provider" danger item={watched.value} act={(shown) => save(signIn.removeProvider(shown))}>
          <p>All of its users lose access at once.</p>
        </ConfirmButton>
      {/if}
    </div>
  </Section>
  {#if provider || groups.length > 0}
    <Section title="Group mappings">
      <Table caption="Groups" columns={GROUPS} rows={groups} key={({ name }) => name} cell={groupCell} none="No groups, so nobody can sign in through the provider." />
      <div class="fields"><ActButton onclick={() => (group = { name: '', role: 'viewer', scope: null, version: CREATE })}>Add group</ActButton></div>
    </Section>
  {/if}
  <Section title="How users sign in" aside="a second factor is {required ? 'required' : 'optional'}">
    <Table caption="Users" columns={USERS} rows={users} key={({ name }) => name} cell={userCell} />
    <div class="fields">
      <ConfirmButton
        label={change} title="{change}?" action={required ? 'Make optional' : 'Require'} danger why={required || own?.totp || own?.sso ? null : 'Set up your own under Account first.'}
        item={watched.value} act={(shown) => save(signIn.setPasswordLogin({ require_totp: !shown.require_totp }, shown.etag))}>
        <p>{required ? 'Local users without one can sign in with a password alone.' : 'Local users without one can do nothing until they set it up. API tokens keep working.'}</p>
      </ConfirmButton>
    </div>
  </Section>
  {#if editing}<SsoProviderDialog settings={watched.value} ondone={() => watched.now()} onclose={() => (editing = false)} />{/if}
{/if}

{#if group}
  {@const { name, role, scope, version } = group}
  <ConfirmDialog title={version === CREATE ? 'Group mapping' : `Group mapping of ${oneLine(name, 60)}`} action="Save group" act={() => save(signIn.setGroup({ name: name.trim(), role, scope }, version))} onclose={() => (group = null)}>
    <label>Group at the provider <input class="field" required readonly={version !== CREATE} bind:value={group.name} autocomplete="off" autocapitalize="none" /></label>
    <label>Role <select class="field" bind:value={group.role}>{#each ROLES as one (one)}<option>{one}</option>{/each}</select></label>
    <ScopeFields bind:scope={group.scope} />
  </ConfirmDialog>
{/if}

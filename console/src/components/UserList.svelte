<!-- Who may sign in, and as what. For admins; the last enabled admin cannot be taken away, which the server says. -->
<script lang="ts">
  import { access, ROLE_WORDS, ROLES, type User } from '../lib/access';
  import { asApiError, type Role } from '../lib/api';
  import type { Schema } from '../lib/openapi';
  import { scopeWords, type Scope } from '../lib/scopes';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import Age from './Age.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Dialog from './Dialog.svelte';
  import Fault from './Fault.svelte';
  import Form from './Form.svelte';
  import ScopeFields from './ScopeFields.svelte';
  import Secret from './Secret.svelte';
  import SessionList from './SessionList.svelte';
  import Table from './Table.svelte';

  const COLUMNS = [
    { id: 'name', head: 'Name', least: 90 }, { id: 'role', head: 'Role', least: 100 }, { id: 'scope', head: 'Scope', least: 120, fold: 3 },
    { id: 'made', head: 'Created', least: 88, fold: 2 }, { id: 'does', head: 'Actions', least: 310, fold: 1, label: '' },
  ];
  /** Nobody locks himself out by a slip. */
  const isOwn = (user: User): boolean => user.name === session.user?.name;
  const own = $props.id();
  const list = new Watched(() => access.users());
  $effect(() => list.follow());
  let name = $state('');
  let role = $state<Role>('viewer');
  let scope = $state.raw<Scope | null>(null);
  let scoping = $state<{ user: User; scope: Scope | null } | null>(null);
  let granting = $state<{ user: User; role: Role } | null>(null);
  let sessionsOf = $state<string | null>(null);
  let secret = $state.raw<{ title: string; text: string } | null>(null);
  let asking = $state.raw<{ what: 'disable' | 'enable' | 'reset' | 'delete'; user: User } | null>(null);

  const why = $derived(/^[a-z0-9][a-z0-9._@-]{0,62}$/.test(name.trim()) ? null : name.trim() === '' ? 'Enter a name.' : 'Use 1 to 63 characters: a-z, 0-9, ".", "_", "@" and "-".');

  async function keep(made: User): Promise<void> {
    if (made.invite_url) secret = { title: `Invite link for ${made.name}`, text: made.invite_url };
    // An admin who gives up the role can no longer read the list.
    await (isOwn(made) ? session.refresh() : list.now());
  }

  async function add(): Promise<void> {
    const { value } = await access.addUser(name.trim(), role, scope);
    name = '';
    await keep(value);
  }

  const change = async (user: User, what: Schema['AccountChange']) => keep((await access.changeUser(user, what)).value);

  /** The list keeps showing the stored role until the server has accepted another. */
  function askRole(user: User, select: HTMLSelectElement): void {
    granting = { user, role: select.value as Role };
    select.value = user.role;
  }

  async function act(): Promise<void> {
    if (!asking) return;
    const { what, user } = asking;
    if (what === 'delete') await access.removeUser(user).then(() => list.now());
    else await change(user, what === 'reset' ? { password: true } : { disabled: what === 'disable' });
  }
  const words = (user: string) => ({
    disable: [`Disable ${user}?`, 'Disable 1 user', 'The user is signed out everywhere and cannot sign in until enabled again. Their API tokens also stop working, and their unused join tokens are revoked.', 'set --disable'],
    enable: [`Enable ${user}?`, 'Enable 1 user', 'The user can sign in again.', 'set --enable'],
    reset: [`Reset the password of ${user}?`, 'Reset password', 'The old password stops working at once and the user is signed out everywhere. You get a new invite link.', 'set --new-password'],
    delete: [`Delete ${user}?`, 'Delete user', 'The user is signed out everywhere, and their API tokens and unused join tokens are revoked. Their audit log entries are kept. This cannot be undone.', 'rm'],
  }) as const;
</script>

{#snippet cell(id: string, user: User)}
  {#if id === 'name'}<bdi>{oneLine(user.name)}</bdi>{#if isOwn(user)}{' '}<span class="muted">(you)</span>{/if}{#if user.disabled}{' '}<span class="muted">disabled</span>{/if}
  {:else if id === 'role'}
    <select class="field" aria-label="Role of {user.name}" value={user.role} onchange={(event) => askRole(user, event.currentTarget)}>
      {#each ROLES as one (one)}<option>{one}</option>{/each}
    </select>
  {:else if id === 'scope'}<bdi class:muted={!user.scope}>{oneLine(scopeWords(user.scope), 300)}</bdi>
  {:else if id === 'made'}<Age time={user.created_at} />
  {:else}
    <div class="does">
      {#if user.role !== 'admin'}<button type="button" class="button plain" aria-label="Scope of {user.name}" onclick={() => (scoping = { user, scope: user.scope ?? null })}>Scope</button>{/if}
      <button type="button" class="button plain" aria-label="Sessions of {user.name}" onclick={() => (sessionsOf = user.name)}>Sessions</button>
      {#if isOwn(user)}<a class="button plain" href="/settings/account">Change password</a>
      {:else}<button type="button" class="button plain" onclick={() => (asking = { what: 'reset', user })}>Reset password</button>{/if}
      <button type="button" class="button plain" disabled={isOwn(user)} aria-describedby={isOwn(user) ? own : undefined} onclick={() => (asking = { what: user.disabled ? 'enable' : 'disable', user })}>{user.disabled ? 'Enable' : 'Disable'}</button>
      <button type="button" class="button plain danger" disabled={isOwn(user)} aria-describedby={isOwn(user) ? own : undefined} onclick={() => (asking = { what: 'delete', user })}>Delete</button>
      {#if isOwn(user)}<span class="own muted small" id={own}>only another admin can change your account</span>{/if}
    </div>
  {/if}
{/snippet}

{#if secret}<Secret title={secret.title} text={secret.text} name="invite link" advice="Send it to them privately. It works once, within 7 days." onclose={() => (secret = null)} />{/if}
<Fault what="Could not load users" error={list.error} />
{#if list.value}
  <Table caption="Users" columns={COLUMNS} rows={list.value.items} key={(user) => user.name} {cell} />
{/if}
<Form row name="invitation" action="Invite user" {why} act={add}>
  <label>Name <input class="field" bind:value={name} autocomplete="off" autocapitalize="none" spellcheck="false" /></label>
  <label>Role <select class="field" bind:value={role}>{#each ROLES as one (one)}<option>{one}</option>{/each}</select></label>
  <ScopeFields bind:scope />
</Form>
<p class="muted small">{role}: {ROLE_WORDS[role]}. You get a link at which the user chooses a password.</p>

{#if sessionsOf}<Dialog title="Sessions of {sessionsOf}" onclose={() => (sessionsOf = null)}><SessionList user={sessionsOf} /></Dialog>{/if}
{#if granting}
  {@const { user, role } = granting}
  {@const unscoped = role === 'admin' && Boolean(user.scope)}
  <ConfirmDialog
    title="Change the role of {user.name}?" action="Make {role}" danger={role === 'admin' || isOwn(user)} why={role === user.role ? 'Choose another role.' : null}
    act={() => change(user, { role, unscoped })} onclose={() => (granting = null)}>
    <label>New role <select class="field" data-consent bind:value={granting.role}>{#each ROLES as one (one)}<option>{one}</option>{/each}</select></label>
    <p>From {user.role} to {role}: {ROLE_WORDS[role]}.</p>
    {#if unscoped}<p><strong>An admin has no scope, so the role applies everywhere.</strong></p>{/if}
    {#if isOwn(user)}<p><strong>Only another admin can give you your role back.</strong></p>{/if}
  </ConfirmDialog>
{/if}
{#if scoping}
  {@const { user, scope } = scoping}
  <ConfirmDialog title="Scope of {user.name}" action="Save scope" act={() => change(user, scope ? { scope } : { unscoped: true })} onclose={() => (scoping = null)}>
    <ScopeFields bind:scope={scoping.scope} />
    <p>The role will apply {scope ? 'to ' : ''}<bdi>{scopeWords(scope)}</bdi>. This also limits the user's API tokens.</p>
  </ConfirmDialog>
{/if}
{#if asking}
  {@const [title, action, text, flag] = words(asking.user.name)[asking.what]}
  <ConfirmDialog {title} {action} danger={asking.what === 'delete'} typed={asking.what === 'delete' ? asking.user.name : null} command="muster users {flag} {shellQuote(asking.user.name)}" {act} onclose={() => (asking = null)}>
    <p><strong><bdi>{oneLine(asking.user.name)}</bdi></strong>: {text}</p>
    {#if asking.what === 'delete'}
      {#await access.createdBy(asking.user.name) then { items }}
        {#if items.length > 0}
          <p>The user created this access, which stays until you remove it:</p>
          <ul>{#each items as one (`${one.kind}/${one.name}`)}<li>{one.kind} <bdi>{oneLine(one.label ? `${one.name} (${one.label})` : one.name)}</bdi></li>{/each}</ul>
        {/if}
      {:catch cause}<Fault what="Could not list the access that the user created" error={asApiError(cause)} />{/await}
    {/if}
  </ConfirmDialog>
{/if}

<style>
  .does { display: flex; flex-wrap: wrap; align-items: center; gap: var(--u1); padding-block: var(--u1); }
  .own { padding-left: var(--u1); }
</style>

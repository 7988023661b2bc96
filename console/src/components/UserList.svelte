<!-- Who may sign in, and as what. For admins; the last enabled admin cannot be taken away, which the server says. -->
<script lang="ts">
  import { access, ROLE_WORDS, ROLES, type User } from '../lib/access';
  import { asApiError, type ApiError, type Role } from '../lib/api';
  import { scopeWords, type Scope } from '../lib/scopes';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import ActButton from './ActButton.svelte';
  import Age from './Age.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Fault from './Fault.svelte';
  import ScopeFields from './ScopeFields.svelte';
  import Secret from './Secret.svelte';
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
  let scoping = $state<{ name: string; scope: Scope | null } | null>(null);
  let secret = $state.raw<{ title: string; text: string } | null>(null);
  let error = $state.raw<ApiError | null>(null);
  let asking = $state.raw<{ what: 'disable' | 'enable' | 'reset' | 'delete'; user: User } | null>(null);

  const why = $derived(/^[a-z0-9][a-z0-9._@-]{0,62}$/.test(name.trim()) ? null : name.trim() === '' ? 'Enter a name.' : 'Use 1 to 63 characters: a-z, 0-9, ".", "_", "@" and "-".');

  function keep(made: User): void {
    if (made.invite_url) secret = { title: `Invite link for ${made.name}`, text: made.invite_url };
    list.soon();
  }

  async function tried(what: () => Promise<void>): Promise<void> {
    error = null;
    try {
      await what();
    } catch (cause) {
      error = asApiError(cause);
      list.soon();
    }
  }

  const add = (event: SubmitEvent): void => {
    event.preventDefault();
    void tried(async () => {
      keep((await access.addUser(name.trim(), role, scope)).value);
      name = '';
    });
  };

  async function act(): Promise<void> {
    if (!asking) return;
    const { what, user } = asking;
    if (what === 'delete') await access.removeUser(user.name);
    else keep((await access.changeUser(user.name, what === 'reset' ? { password: true } : { disabled: what === 'disable' })).value);
    list.soon();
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
    <select class="field" aria-label="Role of {user.name}" value={user.role} onchange={(event) => tried(async () => keep((await access.changeUser(user.name, { role: event.currentTarget.value as Role })).value))}>
      {#each ROLES as one (one)}<option>{one}</option>{/each}
    </select>
  {:else if id === 'scope'}<bdi class:muted={!user.scope}>{oneLine(scopeWords(user.scope), 300)}</bdi>
  {:else if id === 'made'}<Age time={user.created_at} />
  {:else}
    <div class="does">
      {#if user.role !== 'admin'}<button type="button" class="button plain" aria-label="Scope of {user.name}" onclick={() => (scoping = { name: user.name, scope: user.scope ?? null })}>Scope</button>{/if}
      <button type="button" class="button plain" onclick={() => (asking = { what: 'reset', user })}>Reset password</button>
      <button type="button" class="button plain" disabled={isOwn(user)} aria-describedby={isOwn(user) ? own : undefined} onclick={() => (asking = { what: user.disabled ? 'enable' : 'disable', user })}>{user.disabled ? 'Enable' : 'Disable'}</button>
      <button type="button" class="button plain danger" disabled={isOwn(user)} aria-describedby={isOwn(user) ? own : undefined} onclick={() => (asking = { what: 'delete', user })}>Delete</button>
      {#if isOwn(user)}<span class="own muted small" id={own}>only another admin can change your account</span>{/if}
    </div>
  {/if}
{/snippet}

{#if secret}<Secret title={secret.title} text={secret.text} name="invite link" advice="Send it to them privately. It works once, within 7 days." onclose={() => (secret = null)} />{/if}
<Fault what="Action failed" {error} />
<Fault what="Could not load users" error={list.error} />
{#if list.value}
  <Table caption="Users" columns={COLUMNS} rows={list.value.items} key={(user) => user.name} {cell} />
{/if}
<form class="fields" onsubmit={add}>
  <label>Name <input class="field" bind:value={name} autocomplete="off" autocapitalize="none" spellcheck="false" /></label>
  <label>Role <select class="field" bind:value={role}>{#each ROLES as one (one)}<option>{one}</option>{/each}</select></label>
  <ScopeFields bind:scope />
  <ActButton submit {why}>Invite user</ActButton>
</form>
<p class="muted small">{role}: {ROLE_WORDS[role]}. You get a link at which the user chooses a password.</p>

{#if scoping}
  {@const { name, scope } = scoping}
  <ConfirmDialog title="Scope of {name}" action="Save scope" act={async () => keep((await access.changeUser(name, scope ? { scope } : { unscoped: true })).value)} onclose={() => (scoping = null)}>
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

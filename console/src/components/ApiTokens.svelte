<!-- Tokens for programs that call the API. The text of one is shown when it is made and never again. -->
<script lang="ts">
  import { access, ROLE_WORDS, ROLES, type ApiToken } from '../lib/access';
  import type { Role } from '../lib/api';
  import { scopeWords, type Scope } from '../lib/scopes';
  import { session } from '../lib/session.svelte';
  import { oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import Age from './Age.svelte';
  import ConfirmButton from './ConfirmButton.svelte';
  import Fault from './Fault.svelte';
  import Form from './Form.svelte';
  import ScopeFields from './ScopeFields.svelte';
  import Secret from './Secret.svelte';
  import Table from './Table.svelte';

  const COLUMNS = [
    { id: 'label', head: 'Label', least: 100 }, { id: 'role', head: 'Role', least: 72 }, { id: 'state', head: 'State', least: 110 },
    { id: 'made', head: 'Created', least: 150, fold: 2 }, { id: 'used', head: 'Last used', least: 80, fold: 1 }, { id: 'does', head: 'Actions', least: 76 },
  ];
  const list = new Watched(() => access.tokens());
  $effect(() => list.follow());
  let label = $state('');
  let role = $state<Role>('viewer');
  let days = $state('90');
  let scope = $state.raw<Scope | null>(null);
  let secret = $state.raw<{ title: string; text: string } | null>(null);
  const grantable = $derived(ROLES.filter((one) => session.whyNot(one) === null));

  async function add(): Promise<void> {
    const { value } = await access.addToken(label.trim(), role, Number(days) || null, scope);
    secret = { title: `The token “${oneLine(value.label)}”`, text: value.token };
    label = '';
    list.soon();
  }
</script>

{#snippet cell(id: string, token: ApiToken)}
  {#if id === 'label'}<bdi>{oneLine(token.label)}</bdi>
  {:else if id === 'role'}{token.role}{#if token.scope}<bdi class="detail">{oneLine(scopeWords(token.scope), 300)}</bdi>{/if}
  {:else if id === 'state'}{token.state}{#if token.state === 'suspended'}<span class="detail">its owner is disabled or has lost access</span>
    {:else if token.state === 'valid' && token.expires_at}<span class="muted">, expires <Age time={token.expires_at} /></span>{/if}
  {:else if id === 'made'}<Age time={token.created_at} /> <span class="muted">by {oneLine(token.created_by)}</span>
  {:else if id === 'used'}<Age time={token.last_used_at} />
  {:else}
    <ConfirmButton
      label="Revoke" look="plain danger" name="Revoke {oneLine(token.label)}" offered={token.state === 'valid' || token.state === 'suspended'}
      title="Revoke the token {oneLine(token.label, 40)}?" action="Revoke token" danger command="muster api-tokens revoke {token.id}" act={() => access.revoke(token.id).finally(() => list.soon())}>
      <p><strong><bdi>{oneLine(token.label)}</bdi></strong>: clients using this token will be rejected. Last used <Age time={token.last_used_at} />. This cannot be undone.</p>
    </ConfirmButton>
  {/if}
{/snippet}

{#if secret}<Secret title={secret.title} text={secret.text} name="token" onclose={() => (secret = null)} />{/if}
<Fault what="Could not load API tokens" error={list.error} />
{#if list.value && list.value.items.length > 0}
  <Table caption="API tokens" columns={COLUMNS} rows={list.value.items} key={(token) => token.id} {cell} />
{:else if list.value}<p class="muted small">None yet</p>{/if}
<Form row name="API token" action="Create token" why={label.trim() === '' ? 'Enter a label.' : null} act={add}>
  <label>Label <input class="field" bind:value={label} maxlength="100" autocomplete="off" /></label>
  <label>Role <select class="field" bind:value={role}>{#each grantable as one (one)}<option>{one}</option>{/each}</select></label>
  <label>Expires in <select class="field" bind:value={days}><option value="30">30 days</option><option value="90">90 days</option><option value="365">1 year</option><option value="">never</option></select></label>
  <ScopeFields bind:scope />
</Form>
<p class="muted small">{role}: {ROLE_WORDS[role]}. A token cannot exceed your role or scope, and stops working when your account does.</p>

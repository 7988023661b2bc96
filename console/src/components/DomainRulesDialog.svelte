<!-- Edits the access rules of a name and path. Only changed rules are sent. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { CREATE } from '../lib/api';
  import { ingress, routeName, type DomainRules } from '../lib/ingress';
  import type { Schema } from '../lib/openapi';
  import { linesOf, wordsOf } from '../lib/text';
  import ConfirmDialog from './ConfirmDialog.svelte';

  interface Props {
    route: { name: string; path: string };
    rules: DomainRules | undefined;
    ondone: () => void;
    onclose: () => void;
  }
  const { route, rules, ondone, onclose }: Props = $props();
  const first = untrack(() => ({
    inherit: rules?.inherit ?? true, redirect: rules?.redirect ?? '', allow: rules?.allow.join(', ') ?? '',
    users: rules?.users.map((name) => ({ name, password: '', stored: true })) ?? [],
    address: rules?.forward_auth?.address ?? '', signIn: rules?.forward_auth?.sign_in ?? '', copied: rules?.forward_auth?.copy_headers?.join(', ') ?? '',
    headers: Object.entries(rules?.headers ?? {}).map(([name, value]) => `${name}: ${value}`).join('\n'),
  }));
  const version = untrack(() => (rules ? rules.etag : CREATE));
  const form = $state(structuredClone(first));

  const body = (from: typeof first): Schema['DomainRulesChange'] => ({
    inherit: from.inherit, redirect: from.redirect.trim(), allow: wordsOf(from.allow),
    users: from.users.map(({ name, password }) => ({ name: name.trim(), password: password || null })),
    forward_auth: { address: from.address.trim(), sign_in: from.signIn.trim() || null, copy_headers: wordsOf(from.copied) },
    headers: Object.fromEntries(linesOf(from.headers).map((line) => [line.replace(/\s*:.*/, ''), line.replace(/^[^:]*:\s*/, '')])),
  });
  const before: Record<string, unknown> = body(first);
  const change = $derived(Object.fromEntries(Object.entries(body(form)).filter(([key, value]) => JSON.stringify(value) !== JSON.stringify(before[key]))));
  const why = $derived.by(() => {
    if (linesOf(form.headers).some((line) => !line.includes(':'))) return 'Write each header as Name: value.';
    return Object.keys(change).length === 0 ? 'No changes yet.' : null;
  });
  const save = (): Promise<void> => ingress.changeRules(route, change, version).then(ondone);
</script>

<ConfirmDialog title="Access to {routeName(route)}" action="Save rules" {why} act={save} {onclose}>
  <label>Allowed addresses <input class="field" bind:value={form.allow} placeholder="all; or 10.0.0.0/8, 192.0.2.7" spellcheck="false" /></label>
  <h3>Basic authentication</h3>
  {#each form.users as user, at (user)}
    <div class="user">
      <label>User name <input class="field" required readonly={user.stored} bind:value={user.name} autocomplete="off" autocapitalize="none" /></label>
      <label>Password <input class="field" type="password" required={!user.stored} placeholder={user.stored ? 'unchanged' : ''} bind:value={user.password} autocomplete="new-password" /></label>
      <button type="button" class="button plain danger" aria-label="Remove user {user.name}" onclick={() => form.users.splice(at, 1)}>Remove</button>
    </div>
  {/each}
  <div><button type="button" class="button" onclick={() => form.users.push({ name: '', password: '', stored: false })}>Add user</button></div>
  <details open={Boolean(first.address || first.redirect || first.headers || !first.inherit)}>
    <summary>Forward auth, redirect and headers</summary>
    <div class="form">
      <label>Forward auth address <input class="field" bind:value={form.address} placeholder="auth.example.net/oauth2/auth" spellcheck="false" /></label>
      {#if form.address}
        <label>Sign-in URL <input class="field" bind:value={form.signIn} placeholder="https://auth.example.net/oauth2/start" spellcheck="false" /></label>
        <label>Headers to pass to the service <input class="field" bind:value={form.copied} placeholder="X-Auth-Request-User" spellcheck="false" /></label>
      {/if}
      <label>Redirect to <input class="field" bind:value={form.redirect} placeholder="example.net" spellcheck="false" /></label>
      <label>Response headers <textarea class="field" rows="2" bind:value={form.headers} placeholder="X-Frame-Options: DENY" spellcheck="false"></textarea></label>
      <label><input type="checkbox" bind:checked={form.inherit} /> Inherit other rules from shorter paths and the wildcard</label>
    </div>
  </details>
  <p class="muted">The rules also cover longer paths. Deployments do not change them.</p>
</ConfirmDialog>

<style>
  .user { display: grid; grid-template-columns: minmax(0, 1fr) minmax(0, 1fr) auto; gap: var(--u2); align-items: end; }
</style>

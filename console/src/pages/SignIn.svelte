<!-- Signing in: single sign-on, or a password and any second factor, and what to do when they are lost. -->
<script lang="ts">
  import BrandMark from '../components/BrandMark.svelte';
  import CopyButton from '../components/CopyButton.svelte';
  import Form from '../components/Form.svelte';
  import Notice from '../components/Notice.svelte';
  import { api, asApiError, type ApiError } from '../lib/api';
  import { currentInvite } from '../lib/login-link';
  import { router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';

  const invite = $derived(currentInvite());
  let username = $state(currentInvite()?.username ?? '');
  let password = $state('');
  /** Null until the server asks for a second factor. */
  let code = $state<string | null>(null);
  let error = $state.raw<ApiError | null>(null);
  const sso = $derived(session.methods?.sso);
  const passwords = $derived(session.methods?.password ?? true);
  const RESET = 'muster admin reset-login --data-dir DIRECTORY';

  async function submit(): Promise<void> {
    error = null;
    try {
      if (invite) {
        username = invite.username;
        // Somebody else may be signed in here.
        if (session.phase === 'in') await session.signOut(true);
        await api.write('POST', '/sign-in/invite', { ...invite, password });
        router.go('/', true);
      }
      await session.signIn(username, password, code?.trim());
    } catch (cause) {
      error = asApiError(cause);
      if (error.is('totp-required')) [code, error] = ['', null];
      else if (error.is('wrong-code')) code = '';
      else [password, code] = ['', null];
    }
  }

  function advice(cause: ApiError): string {
    if (cause.is('wrong-code')) return "Incorrect code. Wait for the next one, and check your device's clock.";
    if (invite && cause.status === 401) return 'This link is incomplete, used or expired. Ask an admin for a new one.';
    if (cause.status === 401 || cause.status === 403) return 'Incorrect username or password.';
    if (cause.status === 429) return `Too many attempts. Wait ${cause.retryAfter ?? 60} s and try again.`;
    if (cause.status === 0) return 'Server unreachable. Check that it is running.';
    return 'Sign-in failed.';
  }
</script>

<svelte:head><title>Sign in · Muster</title></svelte:head>

<main>
  <h1><BrandMark size={24} />Muster</h1>
  <p class="muted">{invite ? 'You are invited. Choose a password of at least 12 characters.' : 'Sign in to see your agents and hosts.'}</p>
  {#if session.note}<Notice title={session.note} />{/if}
  {#if error}<Notice tone="bad" title={advice(error)} raw={error.status === 401 ? null : error.message} />{/if}
  {#if sso && !invite}<a class="button primary" href="{sso.url}?{new URLSearchParams({ next: router.path + router.search })}">Sign in with {sso.label}</a>{/if}
  {#if passwords}
    <Form name={null} action={invite ? 'Set password and sign in' : 'Sign in'} look={sso ? '' : 'primary'} act={submit}>
      <label for="username">Username</label>
      <!-- svelte-ignore a11y_autofocus -->
      <input class="field" id="username" autocomplete="username" autocapitalize="none" spellcheck="false" required autofocus readonly={invite !== null} bind:value={username} />
      <label for="password">Password</label>
      <input class="field" id="password" type="password" autocomplete={invite ? 'new-password' : 'current-password'} minlength={invite ? 12 : undefined} required bind:value={password} />
      {#if code !== null}
        <label for="code">Authentication code</label>
        <input class="field" id="code" autocomplete="one-time-code" autocapitalize="none" required aria-describedby="code-help" bind:value={code} {@attach (input) => input.focus()} />
        <p class="muted small" id="code-help">From your authenticator app, or a recovery code.</p>
      {/if}
    </Form>
  {/if}
  {#if invite}<p><a href="/">I already have a password</a></p>
  {:else}
    <section>
      <h2>{passwords ? 'First sign-in or lost password?' : 'Locked out?'}</h2>
      {#if passwords}<p class="muted">The first start prints the admin password to a terminal. Without one, <code>muster admin first-login</code> shows it.</p>{/if}
      <p class="muted">{passwords ? 'To reset it' : 'To sign in with a password again'}, run this on the server with its data directory:</p>
      <p class="command"><code>{RESET}</code><CopyButton text={RESET} what="command" /></p>
    </section>
  {/if}
</main>

<style>
  main { max-width: 360px; margin: 0 auto; padding: 12vh var(--u4) var(--u6); display: grid; gap: var(--u3); }
  h1 { display: flex; align-items: center; gap: var(--u2); }
  label { margin-bottom: calc(-1 * var(--u2)); }
  .field { height: 36px; }
  a.button, main :global([type='submit']) { flex: 1; height: 36px; margin-top: var(--u2); }
  main :global(.act) { flex: 1; }
  section { border-top: 1px solid var(--line); margin-top: var(--u3); padding-top: var(--u4); font-size: var(--size); display: grid; gap: var(--u2); }
  .command { display: flex; align-items: center; justify-content: space-between; padding: var(--u1) var(--u2); background: var(--bg-sunk); border: 1px solid var(--line); border-radius: var(--radius); }
</style>

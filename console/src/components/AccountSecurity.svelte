<!-- The signed-in user's password, second factor and sessions. Users of the identity provider have only sessions here. -->
<script lang="ts">
  import type { Schema } from '../lib/openapi';
  import { session } from '../lib/session.svelte';
  import { signIn } from '../lib/sign-in';
  import { count } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import CopyButton from './CopyButton.svelte';
  import Fault from './Fault.svelte';
  import PasswordForm from './PasswordForm.svelte';
  import QrCode from './QrCode.svelte';
  import Secret from './Secret.svelte';
  import Section from './Section.svelte';
  import SessionList from './SessionList.svelte';

  const status = new Watched(signIn.totp);
  $effect(() => status.follow());
  let asking = $state<'begin' | 'disable' | null>(null);
  let typed = $state('');
  let code = $state('');
  let pending = $state.raw<Schema['TotpSecret'] | null>(null);
  let recovery = $state.raw<string[] | null>(null);

  async function enable(): Promise<void> {
    recovery = await signIn.confirmTotp(code);
    await Promise.all([status.now(), session.refresh()]);
  }
  const close = (): void => void ([asking, typed] = [null, '']);
</script>

<Fault what="Could not load your account" error={status.error} />
{#if status.value?.local}
  {@const { enabled, recovery_codes_left: left, required } = status.value}
  {#if !session.lacksSecondFactor}<Section title="Change password"><PasswordForm /></Section>{/if}
  <Section title="Two-factor authentication" aside={enabled ? 'on' : 'off'}>
    {#if recovery}<Secret title="Recovery codes: each replaces the app for one sign-in" name="recovery codes" text={recovery.join('\n')} onclose={() => (recovery = null)} />{/if}
    <p class="muted small">{enabled ? `Signing in requires a code from your authenticator app. ${count(left, 'recovery code')} left.` : required ? 'This server requires a second factor. Set one up to continue.' : 'Require a code from an authenticator app (TOTP) when you sign in.'}</p>
    <div class="fields"><button type="button" class="button" onclick={() => (asking = enabled ? 'disable' : 'begin')}>{enabled ? 'Turn off' : 'Set up'}</button></div>
  </Section>
{:else if status.value}<Section title="Single sign-on"><p class="muted">Your identity provider manages your password and second factor.</p></Section>{/if}
{#if session.user && !session.lacksSecondFactor}<Section title="Sessions"><SessionList user={session.user.name} /></Section>{/if}

{#if asking === 'begin'}
  <ConfirmDialog title="Set up two-factor authentication" action="Continue" act={async () => (pending = await signIn.beginTotp(typed))} onclose={close}>
    <label>Your password <input class="field" type="password" required autocomplete="current-password" bind:value={typed} /></label>
  </ConfirmDialog>
{:else if asking === 'disable'}
  <ConfirmDialog title="Turn off two-factor authentication?" action="Turn off" danger act={() => signIn.disableTotp(typed).then(() => ((recovery = null), Promise.all([status.now(), session.refresh()])))} onclose={close}>
    <label>Code or recovery code <input class="field" required autocomplete="one-time-code" bind:value={typed} /></label>
  </ConfirmDialog>
{:else if pending}
  <ConfirmDialog title="Scan with your authenticator app" action="Turn on" act={enable} onclose={() => ([pending, code] = [null, ''])}>
    <QrCode text={pending.otpauth_uri} label="QR code of the key" />
    <p>Or enter this key: <code>{pending.secret}</code> <CopyButton text={pending.secret} what="key" /></p>
    <label>Code from the app <input class="field" required inputmode="numeric" autocomplete="one-time-code" bind:value={code} /></label>
    <p class="muted">Your other sessions are signed out.</p>
  </ConfirmDialog>
{/if}

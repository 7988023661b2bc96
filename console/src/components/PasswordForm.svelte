<!-- Changing one's own password. -->
<script lang="ts">
  import { access, LEAST_PASSWORD } from '../lib/access';
  import { asApiError, type ApiError } from '../lib/api';
  import { session } from '../lib/session.svelte';
  import ActButton from './ActButton.svelte';
  import Fault from './Fault.svelte';
  import Notice from './Notice.svelte';

  let current = $state('');
  let fresh = $state('');
  let again = $state('');
  let done = $state(false);
  let error = $state.raw<ApiError | null>(null);
  const why = $derived.by(() => {
    if (current === '') return 'Enter your current password.';
    if (fresh.length < LEAST_PASSWORD) return `Use at least ${LEAST_PASSWORD} characters.`;
    return fresh === again ? null : 'The new passwords do not match.';
  });

  async function change(event: SubmitEvent): Promise<void> {
    event.preventDefault();
    error = null;
    done = false;
    try {
      await access.changePassword(current, fresh);
      [current, fresh, again, done] = ['', '', '', true];
    } catch (cause) {
      error = asApiError(cause);
    }
  }
</script>

<form onsubmit={change}>
  <!-- Password keepers want to know whose it is. -->
  <input class="visually-hidden" autocomplete="username" value={session.user?.name ?? ''} readonly tabindex="-1" aria-hidden="true" />
  <label>Current password <input class="field" type="password" autocomplete="current-password" bind:value={current} /></label>
  <label>New password <input class="field" type="password" autocomplete="new-password" bind:value={fresh} /></label>
  <label>Confirm new password <input class="field" type="password" autocomplete="new-password" bind:value={again} /></label>
  <Fault what="Could not change the password" {error} />
  {#if done}<Notice title="Password changed. Your other sessions have been signed out." />{/if}
  <ActButton submit {why}>Change password</ActButton>
</form>

<style>
  form { display: grid; gap: var(--u2); max-width: 360px; font-size: var(--size); }
  label { display: grid; gap: var(--u1); }
</style>

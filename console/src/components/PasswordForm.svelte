<!-- Changing one's own password. -->
<script lang="ts">
  import { access, LEAST_PASSWORD } from '../lib/access';
  import { session } from '../lib/session.svelte';
  import Form from './Form.svelte';
  import Notice from './Notice.svelte';

  let current = $state('');
  let fresh = $state('');
  let again = $state('');
  let done = $state(false);
  const why = $derived.by(() => {
    if (current === '') return 'Enter your current password.';
    if (fresh.length < LEAST_PASSWORD) return `Use at least ${LEAST_PASSWORD} characters.`;
    return fresh === again ? null : 'The new passwords do not match.';
  });

  async function change(): Promise<void> {
    done = false;
    await access.changePassword(current, fresh);
    [current, fresh, again, done] = ['', '', '', true];
  }
</script>

<Form name={null} action="Change password" {why} act={change} what="Could not change the password">
  <!-- Password keepers want to know whose it is. -->
  <input class="visually-hidden" autocomplete="username" value={session.user?.name ?? ''} readonly tabindex="-1" aria-hidden="true" />
  <label>Current password <input class="field" type="password" autocomplete="current-password" bind:value={current} /></label>
  <label>New password <input class="field" type="password" autocomplete="new-password" bind:value={fresh} /></label>
  <label>Confirm new password <input class="field" type="password" autocomplete="new-password" bind:value={again} /></label>
  {#if done}<Notice title="Password changed. Your other sessions have been signed out." />{/if}
</Form>

<style>
  label { max-width: 360px; }
</style>

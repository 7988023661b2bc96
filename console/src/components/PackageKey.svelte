<!-- Says whose signed upgrades an install command accepts, and offers to save or change that key. -->
<script lang="ts">
  import { packageKey } from '../lib/package-key.svelte';
  import { session } from '../lib/session.svelte';
  import { Submission } from '../lib/submission.svelte';
  import ConfirmButton from './ConfirmButton.svelte';
  import Fault from './Fault.svelte';

  const saving = new Submission();
  const secret = $derived(packageKey.secret);

  const save = (key: string) => saving.run(() => packageKey.save(key));
</script>

<div class="key small">
  <p>
    {#if !packageKey.key}This browser cannot create a signing key. Without one, the Collector cannot be upgraded from here.
    {:else if packageKey.pasted}Upgrades must be signed with your own key.
    {:else if packageKey.team}Upgrades must be signed with your team's key.
    {:else}Upgrades must be signed with a key that only this browser has. Save it for your team and for other browsers.{/if}
    {#if secret && !packageKey.pasted}<button type="button" class="button" onclick={() => save(secret)}>Save key file</button>{/if}
  </p>
  <Fault what="Could not make it the team's key" error={saving.error} />
  <details>
    <summary>Use another key</summary>
    <label>Public key for signed upgrades <input class="field mono" bind:value={packageKey.text} placeholder="RW…" autocomplete="off" spellcheck="false" /></label>
    <p class="muted">
      {#if packageKey.text.trim() && !packageKey.pasted}This is not a minisign public key.{/if}
      To keep the secret key out of the browser, run <code>minisign -G</code> and paste <code>minisign.pub</code>.
    </p>
    <ConfirmButton
      label="Replace the team's key" offered={Boolean(packageKey.team) && !session.whyNot('admin')}
      title="Replace the team's key?" action="Save a new key" act={() => packageKey.replace()}>
      <p>New installations trust the new key. Installed Collectors keep the old one until you change <code>public_keys</code> in their <code>supervisor.yaml</code>.</p>
    </ConfirmButton>
  </details>
</div>

<style>
  .key { display: grid; grid-template-columns: minmax(0, 1fr); gap: var(--u1); margin-bottom: var(--u2); }
  summary { padding-block: var(--u1); }
  input { max-width: 100%; }
</style>

<!-- Says whose signed upgrades an install command accepts, and offers to save or change that key. -->
<script lang="ts">
  import { asApiError, type ApiError } from '../lib/api';
  import { packageKey } from '../lib/package-key.svelte';
  import { session } from '../lib/session.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Fault from './Fault.svelte';

  let error = $state.raw<ApiError | null>(null);
  let replacing = $state(false);
  const secret = $derived(packageKey.secret);

  async function save(key: string): Promise<void> {
    error = await packageKey.save(key).then(() => null, asApiError);
  }
</script>

<div class="key small">
  <p>
    {#if !packageKey.key}This browser cannot create a signing key. Without one, the Collector cannot be upgraded from here.
    {:else if packageKey.pasted}Upgrades must be signed with your own key.
    {:else if packageKey.team}Upgrades must be signed with your team's key.
    {:else}Upgrades must be signed with a key that only this browser has. Save it for your team and for other browsers.{/if}
    {#if secret && !packageKey.pasted}<button type="button" class="button" onclick={() => save(secret)}>Save key file</button>{/if}
  </p>
  <Fault what="Could not make it the team's key" {error} />
  <details>
    <summary>Use another key</summary>
    <label>Public key for signed upgrades <input class="field mono" bind:value={packageKey.text} placeholder="RW…" autocomplete="off" spellcheck="false" /></label>
    <p class="muted">
      {#if packageKey.text.trim() && !packageKey.pasted}This is not a minisign public key.{/if}
      To keep the secret key out of the browser, run <code>minisign -G</code> and paste <code>minisign.pub</code>.
    </p>
    {#if packageKey.team && !session.whyNot('admin')}<button type="button" class="button" onclick={() => (replacing = true)}>Replace the team's key</button>{/if}
  </details>
</div>
{#if replacing}
  <ConfirmDialog title="Replace the team's key?" action="Save a new key" act={() => packageKey.replace()} onclose={() => (replacing = false)}>
    <p>New installations trust the new key. Installed Collectors keep the old one until you change <code>public_keys</code> in their <code>supervisor.yaml</code>.</p>
  </ConfirmDialog>
{/if}

<style>
  .key { display: grid; grid-template-columns: minmax(0, 1fr); gap: var(--u1); margin-bottom: var(--u2); }
  summary { padding-block: var(--u1); }
  input { max-width: 100%; }
</style>

<!-- Chooses the key with which this browser signs a package, or loads it from its file. -->
<script lang="ts">
  import { onMount } from 'svelte';
  import { asApiError } from '../lib/api';
  import { publicKeyOf, secretKeysIn } from '../lib/minisign';
  import { packageKey } from '../lib/package-key.svelte';

  let { secret = $bindable() }: { secret: string | undefined } = $props();
  const MAX_FILE_BYTES = 4096;
  let problem = $state('');

  onMount(async () => {
    problem = await packageKey.load().then(() => '', (cause) => asApiError(cause).message);
    secret ??= packageKey.secret;
  });

  async function load(file: File | undefined): Promise<void> {
    if (!file) return;
    const found = secretKeysIn(await file.slice(0, MAX_FILE_BYTES).text());
    problem = found.length > 0 ? '' : 'This is not a saved signing key. With a key that has a password, sign with minisign and upload the file.';
    packageKey.add(found);
    secret = found[0] ?? secret;
  }
</script>

{#if packageKey.secrets.length > 0}
  <label>Sign with
    <select class="field" bind:value={secret}>
      {#each packageKey.secrets as one (one)}
        <option value={one}>{publicKeyOf(one) === packageKey.team ? "The team's key" : "This browser's key"} {publicKeyOf(one).slice(0, 12)}…</option>
      {/each}
      <option value={undefined}>Another key</option>
    </select>
  </label>
{/if}
{#if !secret}
  <label>Signing key (muster-signing.key) <input type="file" onchange={(event) => load(event.currentTarget.files?.[0])} /></label>
  <p class="muted">Save it from this dialog, in the browser that made the install command. The server never gets it.</p>
{:else if secret === packageKey.secret}
  {@const key = secret}
  <p><button type="button" class="button" onclick={() => packageKey.save(key).catch((cause) => (problem = asApiError(cause).message))}>Save key file</button></p>
{/if}
{#if problem}<p role="alert">{problem}</p>{/if}

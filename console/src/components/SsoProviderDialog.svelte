<!-- Sets the OpenID Connect provider. Empty fields take the server's defaults. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { pairLines, pairsOf, signIn, type SignInSettings } from '../lib/sign-in';
  import { linesOf, wordsOf } from '../lib/text';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import CopyButton from './CopyButton.svelte';

  const { settings, ondone, onclose }: { settings: SignInSettings; ondone: () => void; onclose: () => void } = $props();
  const { provider: stored, etag } = untrack(() => settings);
  const form = $state({ issuer: '', client_id: '', ...stored, oauth_scopes: stored?.oauth_scopes?.join(' ') ?? '', parameters: pairLines(stored?.parameters).join('\n') });
  const same = $derived(form.issuer === stored?.issuer && form.client_id === stored.client_id);

  function save(): Promise<void> {
    const { issuer, client_id, oauth_scopes, parameters, ...optional } = form;
    const given = Object.fromEntries(Object.entries(optional).filter(([, value]) => value));
    return signIn.setProvider({ ...given, issuer: issuer.trim(), client_id: client_id.trim(), oauth_scopes: wordsOf(oauth_scopes), parameters: pairsOf(linesOf(parameters)) }, etag).then(ondone);
  }
</script>

<ConfirmDialog title="Identity provider" action="Save provider" act={save} {onclose}>
  <p>Register Muster at the provider with the redirect URI <code>{settings.redirect_uri}</code> <CopyButton text={settings.redirect_uri} what="redirect URI" /></p>
  <label>Issuer URL <input class="field" type="url" required bind:value={form.issuer} placeholder="https://id.example.net/realms/main" /></label>
  <label>Client ID <input class="field" required bind:value={form.client_id} autocomplete="off" autocapitalize="none" /></label>
  <label>Client secret <input class="field" type="password" bind:value={form.secret} placeholder={same ? 'unchanged' : 'none for a public client'} autocomplete="new-password" /></label>
  <label>Name on the sign-in button <input class="field" bind:value={form.label} placeholder="the issuer's host" /></label>
  <details>
    <summary>Claims, scopes and timing</summary>
    <div class="form">
      <label>Groups claim <input class="field" bind:value={form.groups_claim} placeholder="groups" autocapitalize="none" /></label>
      <label>OAuth scopes <input class="field" bind:value={form.oauth_scopes} placeholder="openid profile email groups offline_access" autocapitalize="none" /></label>
      <label>Extra request parameters, one per line <textarea class="field" rows="1" bind:value={form.parameters} placeholder="prompt=consent" spellcheck="false"></textarea></label>
      <label>Check users every <input class="field" bind:value={form.check_every} placeholder="5m" /></label>
      <label>Keep access during an outage for <input class="field" bind:value={form.outage_limit} placeholder="1h" /></label>
    </div>
  </details>
</ConfirmDialog>

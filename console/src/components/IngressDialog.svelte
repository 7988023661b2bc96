<!-- Edits the ingress settings. Only changed fields are sent, because a change of the ACME settings restarts all orders. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { ingress, type Ingress } from '../lib/ingress';
  import { wordsOf } from '../lib/text';
  import ConfirmDialog from './ConfirmDialog.svelte';

  type Settings = Ingress['settings'];
  const { status, ondone, onclose }: { status: Ingress; ondone: () => void; onclose: () => void } = $props();
  const { settings, etag } = untrack(() => status);
  const form = $state({ ...settings, trusted_proxies: settings.trusted_proxies.join(', ') });
  const wanted = $derived<Settings>({ ...form, trusted_proxies: wordsOf(form.trusted_proxies) });
  const change = $derived(Object.fromEntries(Object.entries(wanted).filter(([key, value]) => String(value) !== String(settings[key as keyof Settings]))));
  const fields = $derived(Object.keys(change));
</script>

<ConfirmDialog title="Ingress settings" action="Save for all ingress hosts" why={fields.length === 0 ? 'No changes yet.' : null} act={() => ingress.change(change, etag).finally(ondone)} {onclose}>
  <label>HTTP port <input class="field" type="number" min="0" max="65535" required bind:value={form.http_port} /></label>
  <label>HTTPS port <input class="field" type="number" min="0" max="65535" required bind:value={form.https_port} /></label>
  <label>Trusted proxies <input class="field" bind:value={form.trusted_proxies} placeholder="10.0.0.0/8, 192.0.2.7" spellcheck="false" /></label>
  <label><input type="checkbox" bind:checked={form.access_log} /> Write an access log</label>
  <label>ACME contact <input class="field" type="email" bind:value={form.acme_email} /></label>
  <label>ACME directory <input class="field" bind:value={form.acme_directory} required spellcheck="false" /></label>
  <label>CA certificate of a private ACME server (PEM) <textarea class="field mono" rows="2" bind:value={form.acme_ca_pem} spellcheck="false"></textarea></label>
  <label><input type="checkbox" bind:checked={form.dns_check} /> Check DNS before ordering a certificate</label>
  {#if fields.some((field) => field.startsWith('acme_'))}<p>Changing the ACME settings restarts all certificate orders.</p>{/if}
</ConfirmDialog>

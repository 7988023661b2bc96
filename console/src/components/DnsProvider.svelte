<!-- The DNS provider for DNS-01 challenges, which wildcard certificates need. Its credential is never shown again. -->
<script lang="ts">
  import type { Version } from '../lib/api';
  import { ingress } from '../lib/ingress';
  import { session } from '../lib/session.svelte';
  import { wordsOf } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import ActButton from './ActButton.svelte';
  import ConfirmButton from './ConfirmButton.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Fault from './Fault.svelte';
  import KeyValues from './KeyValues.svelte';

  const KINDS: Record<string, { name: string; secret: string }> = {
    cloudflare: { name: 'Cloudflare', secret: 'API token' },
    rfc2136: { name: 'RFC 2136 (dynamic updates)', secret: 'TSIG key (base64)' },
    hook: { name: 'HTTP hook', secret: 'Bearer token or password' },
  };
  const watched = new Watched(ingress.dnsProvider);
  $effect(() => watched.follow());
  const provider = $derived(watched.value?.provider);
  let form = $state<{ kind: string; zones: string; endpoint: string; key_name: string; name_servers: string; secret: string } | null>(null);
  let version: Version;

  function edit(): void {
    version = watched.value?.etag;
    form = { kind: 'cloudflare', endpoint: '', key_name: '', ...provider, zones: provider?.zones.join(', ') ?? '', name_servers: provider?.name_servers?.join(', ') ?? '', secret: '' };
  }

  async function save({ secret, zones, name_servers, ...rest }: NonNullable<typeof form>): Promise<void> {
    await ingress.setDnsProvider({ provider: { ...rest, zones: wordsOf(zones), name_servers: wordsOf(name_servers) }, secret }, version);
    await watched.now();
  }
</script>

<Fault what="Could not load the DNS provider" error={watched.error} />
{#if provider}
  <KeyValues facts={[
    { name: 'Provider', value: KINDS[provider.kind]?.name ?? provider.kind }, { name: 'Zones', value: provider.zones.join(', ') },
    ...(provider.endpoint ? [{ name: 'Endpoint', value: provider.endpoint, code: true }] : []),
  ]} />
{:else if watched.value}<p class="muted small">None. Wildcard certificates, and names that the CA cannot reach, need one.</p>{/if}
{#if watched.value}
  <div class="fields">
    <ActButton why={session.whyNot('admin')} onclick={edit}>{provider ? 'Edit' : 'Set'} DNS provider</ActButton>
    <ConfirmButton
      label="Remove DNS provider" look="danger" offered={Boolean(provider) && !session.whyNot('admin')} title="Remove the DNS provider?" action="Remove provider" danger
      item={watched.value} act={(shown) => ingress.removeDnsProvider(shown).then(() => watched.now())}>
      <p>Its credential is deleted. Wildcard certificates can no longer be renewed, and other names return to the HTTP-01 challenge.</p>
    </ConfirmButton>
  </div>
{/if}

{#if form}
  {@const fields = form}
  <ConfirmDialog title="DNS provider" action="Save provider" act={() => save(fields)} onclose={() => (form = null)}>
    <label>Provider
      <select class="field" bind:value={form.kind} onchange={() => (fields.endpoint = fields.key_name = '')}>{#each Object.entries(KINDS) as [kind, { name }] (kind)}<option value={kind}>{name}</option>{/each}</select>
    </label>
    <label>Zones <input class="field" required bind:value={form.zones} placeholder="example.net" spellcheck="false" /></label>
    {#if form.kind === 'rfc2136'}
      <label>Primary name server <input class="field" required bind:value={form.endpoint} placeholder="ns1.example.net:53" spellcheck="false" /></label>
      <label>Key name <input class="field" required bind:value={form.key_name} placeholder="hmac-sha256:acme" spellcheck="false" /></label>
    {:else if form.kind === 'hook'}
      <label>URL <input class="field" type="url" required bind:value={form.endpoint} /></label>
      <label>User name, for basic authentication <input class="field" bind:value={form.key_name} autocomplete="off" /></label>
    {/if}
    <label>{KINDS[form.kind]?.secret} <input class="field" type="password" required={form.kind !== 'hook'} bind:value={form.secret} autocomplete="new-password" /></label>
    <label>Name servers to check <input class="field" bind:value={form.name_servers} placeholder="the zone's NS records" spellcheck="false" /></label>
    <p class="muted">Names in these zones use the DNS-01 challenge.</p>
  </ConfirmDialog>
{/if}

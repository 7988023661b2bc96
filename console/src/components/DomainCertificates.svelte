<!-- Lists, uploads and deletes the certificates that ingress hosts serve. -->
<script lang="ts">
  import { ingress, type DomainCertificate } from '../lib/ingress';
  import { session } from '../lib/session.svelte';
  import { oneLine } from '../lib/text';
  import ActButton from './ActButton.svelte';
  import Age from './Age.svelte';
  import ConfirmButton from './ConfirmButton.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Table from './Table.svelte';

  const { certificates, ondone }: { certificates: DomainCertificate[]; ondone: () => void } = $props();
  const COLUMNS = [
    { id: 'names', head: 'Names', least: 170 },
    { id: 'issuer', head: 'Issuer', least: 170, fold: 2 },
    { id: 'expiry', head: 'Expiry', least: 80, fold: 1 },
    { id: 'buttons', head: 'Actions', least: 80 },
  ];
  const why = $derived(session.whyNot('admin'));
  const names = (certificate: DomainCertificate): string => oneLine(certificate.names.join(', '));
  let draft = $state<{ chain_pem: string; key_pem: string } | null>(null);
</script>

{#snippet cell(id: string, certificate: DomainCertificate)}
  {#if id === 'names'}{names(certificate)}
  {:else if id === 'issuer'}<bdi>{oneLine(certificate.issuer)}</bdi><span class="detail">{certificate.source === 'acme' ? 'ACME' : 'uploaded'}</span>
  {:else if id === 'expiry'}<Age time={certificate.not_after} />
  {:else if !why}
    <ConfirmButton
      label="Delete" look="plain danger" name="Delete certificate for {names(certificate)}" title="Delete certificate?" action="Delete" danger
      command="muster ingress certificates rm {certificate.id}" act={() => ingress.removeCertificate(certificate.id).then(ondone)}>
      <p>HTTPS for {names(certificate)} fails until another certificate covers it.</p>
    </ConfirmButton>
  {/if}
{/snippet}

<Table caption="Domain certificates" columns={COLUMNS} rows={certificates} key={(certificate) => certificate.id} {cell} none="No certificates yet" />
<div class="fields"><ActButton {why} onclick={() => (draft = { chain_pem: '', key_pem: '' })}>Upload certificate</ActButton></div>

{#if draft}
  {@const pair = draft}
  <ConfirmDialog title="Upload certificate" action="Upload" command="muster ingress certificates upload chain.pem key.pem" act={() => ingress.uploadCertificate(pair).then(ondone)} onclose={() => (draft = null)}>
    <label>Certificate chain (PEM) <textarea class="field mono" rows="5" required spellcheck="false" bind:value={draft.chain_pem}></textarea></label>
    <label>Private key (PEM) <textarea class="field mono" rows="5" required spellcheck="false" autocomplete="off" data-secret bind:value={draft.key_pem}></textarea></label>
  </ConfirmDialog>
{/if}

<!-- Lists, rotates and retires the CAs that sign agent certificates. -->
<script lang="ts">
  import { session } from '../lib/session.svelte';
  import { count, number } from '../lib/text';
  import { trust, type ClientAuthority } from '../lib/trust';
  import Age from './Age.svelte';
  import ConfirmButton from './ConfirmButton.svelte';
  import CopyButton from './CopyButton.svelte';
  import Table from './Table.svelte';

  const { authorities, ondone }: { authorities: ClientAuthority[]; ondone: () => void } = $props();
  const COLUMNS = [
    { id: 'id', head: 'ID', least: 120 },
    { id: 'agents', head: 'Agents', least: 60, number: true },
    { id: 'created', head: 'Created', least: 90, fold: 1 },
    { id: 'buttons', head: 'Actions', least: 130 },
  ];
  const why = $derived(session.whyNot('admin'));
</script>

{#snippet cell(id: string, authority: ClientAuthority)}
  {#if id === 'id'}<code>{authority.id}</code> <span class="muted">{authority.current ? 'current' : 'previous'}</span>
  {:else if id === 'agents'}{number(authority.agents)}
  {:else if id === 'created'}<Age time={authority.created_at} />
  {:else}
    {@const { id: ca, agents } = authority}
    <CopyButton text={authority.certificate} what="certificate of CA {authority.id}" />
    <ConfirmButton
      label="Retire" look="plain danger" name="Retire CA {ca}" offered={!why && !authority.current} title="Retire CA {ca}?" action="Retire" danger typed={agents > 0 ? ca : null}
      command="muster certificates retire-ca {ca}{agents > 0 ? ' --force' : ''}" act={() => trust.retireAuthority(ca, agents > 0).then(ondone)}>
      <p>{agents > 0 ? `This locks out ${count(agents, 'agent')} still using its certificates.` : 'No agent uses its certificates.'} This cannot be undone.</p>
    </ConfirmButton>
  {/if}
{/snippet}

<Table caption="Certificate authorities" columns={COLUMNS} rows={authorities} key={(authority) => authority.id} {cell} none="A CA is created with the first certificate." />
{#if authorities.length > 0}
  <div class="fields">
    <ConfirmButton label="Rotate CA" {why} title="Rotate the client CA?" action="Rotate" command="muster certificates rotate-ca" act={() => trust.rotateAuthority().then(ondone)}>
      <p>Agents are offered certificates from a new CA. The previous CA is trusted until you retire it.</p>
    </ConfirmButton>
  </div>
{/if}

<!-- Lists, rotates and retires the CAs that sign agent certificates. -->
<script lang="ts">
  import { session } from '../lib/session.svelte';
  import { count, number } from '../lib/text';
  import { trust, type ClientAuthority } from '../lib/trust';
  import ActButton from './ActButton.svelte';
  import Age from './Age.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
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
  let rotating = $state(false);
  let retiring = $state.raw<ClientAuthority | null>(null);
</script>

{#snippet cell(id: string, authority: ClientAuthority)}
  {#if id === 'id'}<code>{authority.id}</code> <span class="muted">{authority.current ? 'current' : 'previous'}</span>
  {:else if id === 'agents'}{number(authority.agents)}
  {:else if id === 'created'}<Age time={authority.created_at} />
  {:else}
    <CopyButton text={authority.certificate} what="certificate of CA {authority.id}" />
    {#if !why && !authority.current}<button type="button" class="button plain danger" aria-label="Retire CA {authority.id}" onclick={() => (retiring = authority)}>Retire</button>{/if}
  {/if}
{/snippet}

<Table caption="Certificate authorities" columns={COLUMNS} rows={authorities} key={(authority) => authority.id} {cell} none="A CA is created with the first certificate." />
{#if authorities.length > 0}<div class="fields"><ActButton {why} onclick={() => (rotating = true)}>Rotate CA</ActButton></div>{/if}

{#if rotating}
  <ConfirmDialog title="Rotate the client CA?" action="Rotate" command="muster certificates rotate-ca" act={() => trust.rotateAuthority().then(ondone)} onclose={() => (rotating = false)}>
    <p>Agents are offered certificates from a new CA. The previous CA is trusted until you retire it.</p>
  </ConfirmDialog>
{:else if retiring}
  {@const { id, agents } = retiring}
  <ConfirmDialog
    title="Retire CA {id}?" action="Retire" danger typed={agents > 0 ? id : null} command="muster certificates retire-ca {id}{agents > 0 ? ' --force' : ''}"
    act={() => trust.retireAuthority(id, agents > 0).then(ondone)} onclose={() => (retiring = null)}>
    <p>{agents > 0 ? `This locks out ${count(agents, 'agent')} still using its certificates.` : 'No agent uses its certificates.'} This cannot be undone.</p>
  </ConfirmDialog>
{/if}

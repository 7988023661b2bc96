<!-- One host's view of the mesh: its links, subnets and settings. -->
<script lang="ts">
  import { mesh, type MeshHost, type MeshLink, type MeshSettings } from '../lib/mesh';
  import { hostHref } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { bytes, visible } from '../lib/text';
  import ActButton from './ActButton.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import KeyValues from './KeyValues.svelte';
  import Prose from './Prose.svelte';
  import Section from './Section.svelte';
  import StatusMark from './StatusMark.svelte';
  import Table from './Table.svelte';

  const { host, ondone }: { host: MeshHost; ondone: () => void } = $props();
  const COLUMNS = [
    { id: 'peer', head: 'Peer', least: 90 },
    { id: 'state', head: 'State', least: 180 },
    { id: 'rtt', head: 'RTT', least: 70, fold: 1, number: true },
    { id: 'endpoint', head: 'Endpoint', least: 150, fold: 2, class: 'mono' },
    { id: 'traffic', head: 'Received / sent', least: 150, fold: 3 },
  ];
  /** Holds the host too, because the page may show another one while the dialog is open. */
  let draft = $state<(MeshSettings & Pick<MeshHost, 'name' | 'etag'>) | null>(null);
</script>

{#snippet cell(id: string, link: MeshLink)}
  {#if id === 'peer'}<a href={hostHref({ name: link.peer, id: link.peer_id })}>{link.peer}</a>
  {:else if id === 'state'}<StatusMark kind="mesh" word={link.state} />{#if link.problem}<bdi class="detail"><Prose text={visible(link.problem)} /></bdi>{/if}
  {:else if id === 'rtt'}{link.rtt_ms === null ? '–' : `${link.rtt_ms.toFixed(1)} ms`}
  {:else if id === 'endpoint'}{link.endpoint ?? '–'}
  {:else}{bytes(link.rx_bytes)} / {bytes(link.tx_bytes)}{/if}
{/snippet}

<Section title="Links from {host.name}"><Table caption="Links" columns={COLUMNS} rows={host.links} key={(link) => link.peer_id} {cell} none="No links" /></Section>
<div class="two">
  <div>
    <Section title="WireGuard settings">
      <KeyValues facts={[
        { name: 'Public key', value: host.public_key, code: true },
        { name: 'Endpoint', value: host.settings.endpoint ?? 'automatic' },
        { name: 'MTU', value: host.settings.mtu ?? 'automatic' },
      ]} />
      <div class="fields"><ActButton why={session.whyNot('operator')} onclick={() => (draft = { ...host.settings, name: host.name, etag: host.etag })}>Edit settings</ActButton></div>
    </Section>
  </div>
  <div>
    <Section title="Subnets">
      {#each host.networks as { name, subnet, mesh_subnet }, index (index)}
        <p class="small">{visible(name)} <code>{subnet}{mesh_subnet && mesh_subnet !== subnet ? ` (${mesh_subnet} on the mesh)` : ''}</code></p>
      {:else}<p class="muted small">None</p>{/each}
    </Section>
  </div>
</div>

{#if draft}
  {@const { name, endpoint, mtu, etag } = draft}
  <ConfirmDialog title="Mesh settings of {name}" action="Save" act={() => mesh.configure(name, { endpoint: endpoint?.trim() || null, mtu }, etag).then(ondone)} onclose={() => (draft = null)}>
    <label>Endpoint (IP:port) <input class="field" placeholder="automatic" bind:value={draft.endpoint} /></label>
    <label>MTU <input class="field" type="number" min="1280" max="1420" placeholder="automatic" bind:value={draft.mtu} /></label>
  </ConfirmDialog>
{/if}

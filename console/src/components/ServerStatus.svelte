<!-- This server's version and addresses, and the members of its cluster. -->
<script lang="ts">
  import { api } from '../lib/api';
  import { fleet } from '../lib/fleet.svelte';
  import type { Schema } from '../lib/openapi';
  import { count, number } from '../lib/text';
  import { span } from '../lib/time';
  import { Watched } from '../lib/watched.svelte';
  import Age from './Age.svelte';
  import Fault from './Fault.svelte';
  import Fingerprint from './Fingerprint.svelte';
  import KeyValues from './KeyValues.svelte';
  import Section from './Section.svelte';
  import Table from './Table.svelte';

  const COLUMNS = [{ id: 'address', head: 'Address', least: 130 }, { id: 'role', head: 'Role', least: 80 }, { id: 'agents', head: 'Connected agents', least: 130, fold: 1 }, { id: 'started', head: 'Started', least: 90, fold: 2 }];
  const cluster = new Watched(() => api.get<Schema['Cluster']>('/cluster'), { repeatMs: 5000 });
  $effect(() => cluster.follow());
</script>

{#snippet cell(id: string, server: Schema['ClusterServer'])}
  {#if id === 'address'}{server.address || 'this server'}
  {:else if id === 'role'}{server.leader ? 'leader' : 'follower'}
  {:else if id === 'agents'}{server.connected_agents === null ? 'unknown' : number(server.connected_agents)}
  {:else}<Age time={server.started_at} />{/if}
{/snippet}

<Fault what="Could not load the cluster" error={cluster.error} />
{#if cluster.value}
  {@const { database, servers } = cluster.value}
  <Section title="Cluster" aside="{count(servers.length, 'live server')} on {database === 'sqlite' ? 'SQLite' : 'PostgreSQL'}">
    <Table caption="Servers" columns={COLUMNS} rows={servers} key={(server) => server.epoch} {cell} />
  </Section>
{/if}
{#if fleet.overview}
  {@const { version, uptime_seconds, public_url, opamp_endpoint, ca_fingerprint } = fleet.overview}
  <Section title="Server">
    <KeyValues facts={[
      { name: 'Version', value: version }, { name: 'Uptime', value: span(uptime_seconds * 1000) },
      { name: 'Public URL', value: public_url, code: true }, { name: 'OpAMP endpoint', value: opamp_endpoint, code: true },
    ]} />
    {#if ca_fingerprint}<Fingerprint name="CA fingerprint" text={ca_fingerprint} />{/if}
  </Section>
{/if}

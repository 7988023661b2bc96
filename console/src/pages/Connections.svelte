<!-- The list of connection settings, including own telemetry destinations. -->
<script lang="ts">
  import ActButton from '../components/ActButton.svelte';
  import Age from '../components/Age.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import ConnectionEditor from '../components/ConnectionEditor.svelte';
  import Fault from '../components/Fault.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import Table from '../components/Table.svelte';
  import { api } from '../lib/api';
  import { connectionPath, connections, destinationsOf, KINDS, type ConnectionProfile } from '../lib/connections';
  import { router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl } from '../lib/shell';
  import { number, oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  const COLUMNS = [
    { id: 'name', head: 'Name', least: 140 },
    { id: 'kind', head: 'Kind', least: 140 },
    { id: 'endpoints', head: 'Endpoints', least: 280, fold: 1, label: '' },
    { id: 'revision', head: 'Revision', least: 70, fold: 3, number: true },
    { id: 'assignments', head: 'Rollouts', least: 90, fold: 2, number: true },
    { id: 'updated', head: 'Updated', least: 90, fold: 4 },
  ];
  const list = new Watched(connections.list);
  $effect(() => list.follow('configs', 'assignments'));
  let creating = $state(false);
</script>

{#snippet cell(id: string, profile: ConnectionProfile)}
  {#if id === 'name'}<a href={connectionPath(profile.name)} data-row>{profile.name}</a>
  {:else if id === 'kind'}{KINDS[profile.kind]}
  {:else if id === 'endpoints'}{#each destinationsOf(profile.settings) as [name, { endpoint, this_server }] (name)}<p class="mono">{this_server ? 'this server' : oneLine(endpoint || '–')}</p>{/each}
  {:else if id === 'revision'}{profile.revision}
  {:else if id === 'assignments'}{number(profile.assignments)}
  {:else}<Age time={profile.updated_at} />{/if}
{/snippet}

<svelte:head><title>Connection settings · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="Connection settings" summary="How agents reach the OpAMP server, and where they send their own metrics, traces and logs.">
    {#if list.value}<ActButton look="primary" why={session.whyNot('operator')} onclick={() => (creating = true)}>New connection settings</ActButton>{/if}
  </PageTitle>
  <Fault what="Could not load connection settings" error={list.error} />
  {#if list.value}
    <Table caption="Connection settings" columns={COLUMNS} rows={list.value.items} key={(profile) => profile.name} {cell} none="No connection settings yet" />
  {/if}
  <AsCommand command="muster connections list" call={curl(window.location.origin, `${api.base}/connections`)} />
</div>

{#if creating}<ConnectionEditor ondone={(name) => router.go(connectionPath(name))} onclose={() => (creating = false)} />{/if}

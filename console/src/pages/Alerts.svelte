<!-- Alerts: what is wrong now, what was, the rules, and where notifications go. -->
<script lang="ts">
  import ActiveAlerts from '../components/ActiveAlerts.svelte';
  import AlertChannels from '../components/AlertChannels.svelte';
  import AlertRules from '../components/AlertRules.svelte';
  import AlertTable from '../components/AlertTable.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import Fault from '../components/Fault.svelte';
  import HoldList from '../components/HoldList.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import { alerts } from '../lib/alerts';
  import { api } from '../lib/api';
  import { session } from '../lib/session.svelte';
  import { curl } from '../lib/shell';
  import { Watched } from '../lib/watched.svelte';

  const { tab }: { tab?: string } = $props();
  const TWINS: Record<string, [string, string]> = { holds: ['holds', '/holds'], history: ['alerts history', '/alerts/history'], rules: ['alerts rules', '/alert-rules'], channels: ['alerts channels list', '/alert-channels'] };
  const [command, path] = $derived(TWINS[tab ?? ''] ?? ['alerts list', '/alerts']);
  const history = new Watched(alerts.history);
  $effect(() => (tab === 'history' ? history.follow('alerts') : undefined));
</script>

<svelte:head><title>Alerts · Muster</title></svelte:head>

<div class="page">
  {#if tab === 'history'}
    <PageTitle title="Alert history" summary="Alerts that resolved in the last 30 days." />
    <Fault what="Could not load the history" error={history.error} />
    {#if history.value}<AlertTable alerts={history.value} none="No past alerts" />{/if}
  {:else if tab === 'holds'}<HoldList />
  {:else if tab === 'rules'}<AlertRules />
  {:else if tab === 'channels'}
    {#if session.whyNot('admin')}<PageTitle title="Alert channels" summary={session.whyNot('admin')} />{:else}<AlertChannels />{/if}
  {:else}<ActiveAlerts />{/if}
  <AsCommand command="muster {command}" call={curl(window.location.origin, api.base + path)} />
</div>

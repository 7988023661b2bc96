<!-- How to connect an agent, with the checklist that follows the next Collector to arrive. -->
<script lang="ts">
  import Checklist from '../components/Checklist.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import { fleet } from '../lib/fleet.svelte';
  import { fleetSentence } from '../lib/sentence';
</script>

<svelte:head><title>Connect an agent · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="Connect an agent" summary={fleet.overview && fleetSentence(fleet.overview.agents)} />
  <Checklist />
</div>

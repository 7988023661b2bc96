<!-- Image builds, newest first. -->
<script lang="ts">
  import AsCommand from '../components/AsCommand.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import TaskTable from '../components/TaskTable.svelte';
  import { api } from '../lib/api';
  import { curl } from '../lib/shell';
</script>

<svelte:head><title>Builds · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="Builds" summary="Hosts build images with BuildKit and push them to the registry." />
  <div><TaskTable kind="build" caption="Builds" none="No builds yet. Run muster deploy with a Compose file that has a build section." /></div>
  <AsCommand command="muster builds list" call={curl(window.location.origin, `${api.base}/tasks?kind=build`)} />
</div>

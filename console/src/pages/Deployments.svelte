<!-- Deployments of all projects, or of one: the newest first, older ones by page. -->
<script lang="ts">
  import AsCommand from '../components/AsCommand.svelte';
  import CodeView from '../components/CodeView.svelte';
  import DeploymentBars from '../components/DeploymentBars.svelte';
  import DeploymentTable from '../components/DeploymentTable.svelte';
  import Fault from '../components/Fault.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import { api } from '../lib/api';
  import { router } from '../lib/router.svelte';
  import { hasFailed, isOver } from '../lib/service-words';
  import { services } from '../lib/services';
  import { curl, shellQuote } from '../lib/shell';
  import { count, number, oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  const query = $derived(new URLSearchParams(router.search));
  const project = $derived(query.get('project') ?? '');
  const before = $derived(query.get('before') ?? '');
  const list = new Watched(() => services.deployments({ project, before, limit: '50' }));
  $effect(() => list.follow('projects'));
  $effect(() => {
    void [project, before];
    void list.now();
  });
  const of = $derived(project ? ` of ${oneLine(project, 60)}` : '');
  const sentence = $derived.by(() => {
    if (!list.value) return null;
    const { items, next } = list.value;
    if (items.length === 0) return `No ${before ? 'older ' : ''}deployments${of}${before ? '' : ' yet'}`;
    const open = items.filter((one) => !isOver(one)).length;
    const failed = items.filter(hasFailed).length;
    const amount = next || before ? `${count(items.length, 'deployment')}${of} on this page` : count(items.length, 'deployment') + of;
    return `${amount}: ${open > 0 ? `${number(open)} in progress` : 'none in progress'}${failed > 0 ? `, ${number(failed)} failed` : ''}.`;
  });
  const more = (next: string): string => `/deployments?${new URLSearchParams({ ...(project ? { project } : {}), before: next })}`;
</script>

<svelte:head><title>Deployments · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="Deployments" summary={sentence} />
  <Fault what="Could not load the list" error={list.error}><button type="button" class="button" onclick={() => list.soon()}>Try again</button></Fault>
  {#if project}<p class="small"><a href="/deployments">All projects</a></p>{/if}
  {#if list.value && list.value.items.length > 0}
    <DeploymentBars deployments={list.value.items} />
    <DeploymentTable deployments={list.value.items} />
    {#if list.value.next}<p><a class="button" href={more(list.value.next)}>Older</a></p>{/if}
  {:else if list.value && !before}
    <p>Deploy a Compose file <a href="/deploy{project ? `?project=${encodeURIComponent(project)}` : ''}">in the console</a>, or use the CLI.</p>
    <CodeView text="muster deploy" name="command" numbers={false} />
  {/if}
  <AsCommand command="muster deployments list{project ? ` -p ${shellQuote(project)}` : ''}" call={curl(window.location.origin, `${api.base}/deployments${project ? `?project=${encodeURIComponent(project)}` : ''}`)} />
</div>

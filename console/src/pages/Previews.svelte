<!-- The previews of a project's pull requests and branches, and their variables. -->
<script lang="ts">
  import ActButton from '../components/ActButton.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import ConfirmDialog from '../components/ConfirmDialog.svelte';
  import Fault from '../components/Fault.svelte';
  import ManualLink from '../components/ManualLink.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import PreviewDetails from '../components/PreviewDetails.svelte';
  import PreviewVariablesDialog from '../components/PreviewVariablesDialog.svelte';
  import Prose from '../components/Prose.svelte';
  import SecretList from '../components/SecretList.svelte';
  import Section from '../components/Section.svelte';
  import { api } from '../lib/api';
  import { hasPreviews } from '../lib/preview-tabs.svelte';
  import { describeInitialData, previews, variablesProject } from '../lib/previews';
  import { projectHref } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl, shellQuote } from '../lib/shell';
  import { sources } from '../lib/sources';
  import { count, oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  const { project }: { project: string } = $props();
  // No event announces a change of a source.
  const watched = new Watched(async () => {
    const source = (await sources.list()).find(({ settings }) => settings.project === project);
    hasPreviews[project] = Boolean(source?.previews);
    return { source, items: source ? await previews.list(source.name) : [] };
  }, { repeatMs: 3000 });
  $effect(() => watched.follow());
  const source = $derived(watched.value?.source);
  const items = $derived(watched.value?.items ?? []);
  const isOn = $derived(Boolean(source?.previews));
  const variables = new Watched(async () => (await previews.variables(project)).items);
  $effect(() => (isOn ? variables.follow() : undefined));
  const summary = $derived.by(() => {
    if (!watched.value) return null;
    if (!isOn) return 'Previews are off.';
    const active = items.filter(({ ended }) => !ended).length;
    return active === 0 ? 'No previews' : `${count(active, 'preview')}.`;
  });
  let asking = $state<'branch' | 'variables' | null>(null);
  let branch = $state('');

  async function start(name: string): Promise<void> {
    await previews.create({ source: name, branch: branch.trim() });
    branch = '';
    watched.soon();
  }

  function closeVariables(): void {
    asking = null;
    variables.soon();
    watched.soon();
  }
</script>

<svelte:head><title>Previews of {project} · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="Previews" {summary} crumbs={[['/services', 'Projects'], [projectHref(project), project]]}>
    {#if isOn}<ActButton look="primary" why={session.whyNot('operator')} onclick={() => (asking = 'branch')}>Preview a branch</ActButton>{/if}
  </PageTitle>
  <Fault what="Could not load the previews" error={watched.error} />
  {#if source?.previews}
    {#each source.warnings as warning, at (at)}<p class="muted"><bdi><Prose text={oneLine(warning, 600)} /></bdi></p>{/each}
    {#if items.length === 0}<p class="muted">Open a pull request, and it runs at <code>{source.previews.domain}</code> with {describeInitialData(source.previews.data)}.</p>{/if}
  {:else if watched.value}
    <p>To run each pull request at its own URL, give the project's <a href="/sources">Git source</a> a forge token and a domain for previews. <ManualLink to="guide/pull-requests" /></p>
  {/if}
  {#each items as preview (preview.name)}<PreviewDetails {preview} initialData={source?.previews?.data} onchange={() => watched.soon()} />{/each}
  {#if isOn}
    <Section title="Variables of previews">
      <Fault what="Could not load variables" error={variables.error} />
      {#if variables.value?.length}<p class="mono">{oneLine(variables.value.map(({ name }) => name).join(', '), 2000)}</p>{/if}
      <p class="muted small">Previews get none of production's values. A variable that only refers to a database, an address or a generated secret gets each preview's own.</p>
      <div class="fields"><ActButton why={session.whyNot('operator')} onclick={() => (asking = 'variables')}>Edit variables</ActButton></div>
    </Section>
    <Section title="Secrets of previews" folded lazy><SecretList project={variablesProject(project)} ofPreviews /></Section>
  {/if}
  <AsCommand command="muster previews list" call={curl(window.location.origin, `${api.base}/previews`)} more={[{ name: 'set a variable', text: `muster env set ${shellQuote(project)} --previews NAME=VALUE` }]} />
</div>

{#if asking === 'variables'}<PreviewVariablesDialog {project} onclose={closeVariables} />
{:else if asking === 'branch' && source}
  {@const name = source.name}
  <ConfirmDialog title="Preview a branch" action="Start preview" command="muster previews create {shellQuote(name)} --ref {shellQuote(branch.trim() || 'BRANCH')}" act={() => start(name)} onclose={() => (asking = null)}>
    <label>Branch <input class="field" required bind:value={branch} autocomplete="off" autocapitalize="none" spellcheck="false" /></label>
    <p>It starts with {describeInitialData(source.previews?.data)}, and follows each push to the branch.</p>
  </ConfirmDialog>
{/if}

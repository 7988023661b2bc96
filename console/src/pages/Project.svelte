<!-- One project: its map, repository, domains and variables, with the rest folded. -->
<script lang="ts">
  import ActButton from '../components/ActButton.svelte';
  import AdditionDialog from '../components/AdditionDialog.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import BuildFailure from '../components/BuildFailure.svelte';
  import CommitName from '../components/CommitName.svelte';
  import DeploymentFailure from '../components/DeploymentFailure.svelte';
  import DeploymentTable from '../components/DeploymentTable.svelte';
  import Fault from '../components/Fault.svelte';
  import HostLink from '../components/HostLink.svelte';
  import ImageUpdates from '../components/ImageUpdates.svelte';
  import Menu from '../components/Menu.svelte';
  import NotFound from '../components/NotFound.svelte';
  import Notice from '../components/Notice.svelte';
  import OpenButton from '../components/OpenButton.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import PreviewLogin from '../components/PreviewLogin.svelte';
  import ProjectMap from '../components/ProjectMap.svelte';
  import ProjectOverrides from '../components/ProjectOverrides.svelte';
  import ProjectRepository from '../components/ProjectRepository.svelte';
  import ProjectVariables from '../components/ProjectVariables.svelte';
  import Prose from '../components/Prose.svelte';
  import RedeployDialog from '../components/RedeployDialog.svelte';
  import Rehearsals from '../components/Rehearsals.svelte';
  import RemoveProject from '../components/RemoveProject.svelte';
  import SecretList from '../components/SecretList.svelte';
  import Section from '../components/Section.svelte';
  import ServiceDomains from '../components/ServiceDomains.svelte';
  import ServiceTable from '../components/ServiceTable.svelte';
  import TrashTable from '../components/TrashTable.svelte';
  import { api } from '../lib/api';
  import { openUrl } from '../lib/apps';
  import { concernTone, needsAttention, qualified } from '../lib/conditions';
  import { failedBuilds, reportsFailedDeployment } from '../lib/failures';
  import { hosts } from '../lib/hosts';
  import { ingress } from '../lib/ingress';
  import { hasPreviews } from '../lib/preview-tabs.svelte';
  import { deploymentHref, router } from '../lib/router.svelte';
  import { deploymentSentence, hasFailed, isAsMeant, servicesSentence } from '../lib/service-words';
  import { projectPath, services } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { curl, shellQuote } from '../lib/shell';
  import { awaitsCi, sources } from '../lib/sources';
  import { markOf } from '../lib/states';
  import { tasks } from '../lib/tasks';
  import { number, oneLine } from '../lib/text';
  import { volumes } from '../lib/volumes';
  import { Watched } from '../lib/watched.svelte';

  const { project: name }: { project: string } = $props();
  const watched = new Watched(async () => {
    // Only this request's error says whether a missing project is in the trash.
    const project = await services.project(name);
    const [{ items }, domains, machines, stored] = await Promise.all([services.deployments({ project: name, limit: '50' }), ingress.domains(), hosts.list(), volumes.list(name)]);
    return { project, deployments: items, domains, hosts: machines.items, parts: [...domains.filter((domain) => domain.project === name), ...stored.items] };
  });
  $effect(() => watched.follow(['projects', name], 'hosts'));
  /** A source creates its project only when the first commit is built. */
  const missing = $derived(watched.error?.status === 404);
  const project = $derived(missing ? null : (watched.value?.project ?? null));
  const deployments = $derived(watched.value?.deployments ?? []);
  const git = new Watched(async () => {
    const found = (session.scope ? [] : await sources.list()).find(({ settings }) => settings.project === name);
    hasPreviews[name] = Boolean(found?.previews);
    return found;
  });
  $effect(() => git.follow(['projects', name]));
  const source = $derived(git.value ?? null);
  const syncing = $derived(source?.state === 'syncing' || source?.state === 'deploying');
  const isAwaitingCi = $derived(source !== null && awaitsCi(source));
  // No event announces a change of a source, and a held commit goes on by itself once its checks pass.
  $effect(() => {
    const timer = syncing || isAwaitingCi ? setInterval(() => git.soon(), isAwaitingCi ? 3000 : 1000) : undefined;
    return () => clearInterval(timer);
  });
  const all = $derived(project?.services ?? []);
  const url = $derived(openUrl(all, watched.value?.domains ?? [], watched.value?.hosts ?? []));
  const firstCommit = $derived(isAwaitingCi ? 'The first commit waits for CI.' : 'Fetching and building the first commit.');
  const isInTrash = $derived(Boolean(project?.in_trash ?? watched.error?.is('in-trash')) && !syncing);
  /** Its domains and volumes, which have conditions of their own. */
  const parts = $derived(project ? (watched.value?.parts ?? []) : []);
  const summary = $derived.by(() => {
    if (isInTrash) return 'In the trash.';
    if (all.length === 0 && syncing) return firstCommit;
    if (!project && !missing) return null;
    const ill = all.length > 0 ? parts.filter(needsAttention).length : 0;
    return servicesSentence(all) + (ill > 0 ? ` ${number(ill)} of its domains and volumes ${ill === 1 ? 'needs' : 'need'} attention.` : '');
  });
  const tone = $derived.by(() => {
    if (all.length === 0 || isInTrash) return syncing ? 'info' : 'idle';
    const tones = [...all.filter((one) => !isAsMeant(one)).map((one) => qualified(markOf('service', one.state), one.conditions).tone), concernTone(parts)].filter(Boolean);
    return tones.length === 0 ? 'ok' : ((['bad', 'warn', 'info'] as const).find((one) => tones.includes(one)) ?? 'warn');
  });
  const latest = $derived(deployments[0]);
  /** A failure is settled once the services no longer report it. */
  const failed = $derived.by(() => {
    if (!latest || !hasFailed(latest) || syncing) return null;
    const isReported = project?.conditions?.some(reportsFailedDeployment);
    return isReported || all.length === 0 || source?.deployment === latest.id ? latest : null;
  });
  // A user with a scope cannot read the source, but can read its builds.
  const builds = new Watched(async () => (await tasks.list({ kind: 'build', project: name, limit: '50' })).items);
  $effect(() => builds.follow(['projects', name]));
  const failedBuild = $derived((project || missing) && (!source || source.state === 'failed') ? failedBuilds(builds.value ?? [], latest)[0] : undefined);
  const isSourceExplained = $derived(source?.reasons.some((reason) => (failedBuild && reason.includes(failedBuild.id)) || (failed && reason.endsWith(`muster deployments show ${failed.id}`))));
  const heldTitle = $derived.by(() => {
    if (!isAwaitingCi) return 'The latest commit waits for approval.';
    return source?.phase === 'CI failed' ? 'The latest commit has failed CI.' : 'The latest commit has no result from CI.';
  });
  let asking = $state<'redeploy' | 'database' | 'volume' | null>(null);
  const again = $derived(`/deploy?project=${encodeURIComponent(name)}`);
</script>

<svelte:head><title>{name} · Muster</title></svelte:head>

{#snippet facts()}
  {#if project?.production}<p>A {project.kind} of <a href={projectPath(project.production)}>{project.production}</a></p>{/if}
  {#if project?.origin?.commit}
    {@const { commit, overrides } = project.origin}
    <p>{project.deployment?.state === 'running' ? 'Deploying' : overrides.length > 0 ? 'Apart from its overrides, it runs' : 'Runs'} commit <CommitName {...commit} /></p>
  {/if}
{/snippet}

{#snippet repository()}
  {#if source}<Section title="Repository"><ProjectRepository {source} onchange={() => git.soon()} /></Section>{/if}
{/snippet}

<div class="page">
  {#if isInTrash}
    <PageTitle title={name} {summary} {tone} crumbs={[['/services', 'Projects']]} />
    <Section title="Trash"><TrashTable project={name} /></Section>
    {@render repository()}
  {:else if missing && !source && !failedBuild}
    <NotFound what="Project {oneLine(name, 60)}" back={['/services', 'projects']}><a href={again}>Deploy a project with this name</a>.</NotFound>
  {:else}
    <PageTitle title={name} {summary} tone={summary ? tone : null} crumbs={[['/services', 'Projects']]} {facts}>
      <OpenButton {url} />
      {#if all.length === 0 && syncing}<a class="button primary" href="/builds?project={encodeURIComponent(name)}">View builds</a>
      {:else if project && (all.length > 0 || !source)}
        <ActButton look={url ? '' : 'primary'} why={session.whyNot('operator')} onclick={() => router.go(again)}>Edit files</ActButton>
        {#if all.length > 0 && !session.whyNot('operator')}
          <button type="button" class="button" onclick={() => (asking = 'redeploy')}>Redeploy</button>
          <Menu>
            <button type="button" class="button" onclick={() => (asking = 'database')}>Add a database</button>
            <button type="button" class="button" onclick={() => (asking = 'volume')}>Add a volume</button>
          </Menu>
        {/if}
      {/if}
    </PageTitle>
    <Fault what="Could not load data" error={(missing ? null : watched.error) ?? git.error ?? builds.error}><button type="button" class="button" onclick={() => (watched.soon(), git.soon(), builds.soon())}>Try again</button></Fault>
    {#if (source?.state === 'failed' && !isSourceExplained) || source?.state === 'waiting'}
      <Notice tone={source.state === 'failed' ? 'bad' : 'warn'} title={source.state === 'failed' ? 'Could not deploy from the repository.' : heldTitle}>
        {#each source.reasons as reason, at (at)}<p><bdi><Prose text={oneLine(reason, 600)} /></bdi></p>{/each}
        {#if source.state === 'failed' && source.deployment && latest?.state === 'done' && latest.id !== source.deployment}
          <p>Deployment {latest.id} has succeeded since. To sync the commit again, select Retry under Repository.</p>
        {/if}
        {#if source.state === 'waiting'}<a href="/sources">Review it</a>
        {:else if source.deployment}<a href={deploymentHref(source.deployment)}>See deployment {source.deployment}</a>
        {:else if source.commit}<a href="/builds?project={encodeURIComponent(name)}">View builds</a>{/if}
      </Notice>
    {:else if source?.state === 'superseded' && (project || missing) && all.length === 0}
      <Notice title="The repository is not deployed.">
        {#each source.reasons as reason, at (at)}<p><bdi><Prose text={oneLine(reason, 600)} /></bdi></p>{/each}
        <a href="/sources">View Git sources</a>
      </Notice>
    {/if}
    {#if project?.lock}
      <Notice title="Locked, because it holds production's data.">
        <p>It has no cron jobs, outbound traffic or published ports, and its domains ask for this login.</p>
        <PreviewLogin {name} {...project.lock} />
      </Notice>
    {/if}
    {#if failedBuild}{#key failedBuild.id}<BuildFailure build={failedBuild} />{/key}
    {:else if failed}<DeploymentFailure deployment={failed} isLatest linked />{/if}
    {#if missing}{@render repository()}
    {:else if project}
      {#if project.deployment}
        <Notice tone={project.deployment.state === 'running' ? 'info' : 'warn'} title={deploymentSentence(project.deployment)}><a href={deploymentHref(project.deployment.id)}>View progress</a></Notice>
      {/if}
      {#if project.origin}<ProjectOverrides project={name} origin={project.origin} onchange={() => (watched.soon(), git.soon())} />{/if}
      {#if all.length > 0}<Section title="Map" picture><ProjectMap {project} domains={watched.value?.domains ?? []} hosts={watched.value?.hosts ?? []} /></Section>{/if}
      <Rehearsals project={name} />
      {#if all.length > 0}<ServiceDomains project={name} />{/if}
      {#if project.without_backup?.length}<p class="muted">No backup schedule covers {project.without_backup.join(', ')}. <a href="/backups?project={encodeURIComponent(name)}">Schedule backups</a></p>{/if}
      <div class="two">
        <div>
          <Section title="Environment"><ProjectVariables project={name} /></Section>
          {#if all.length > 0}<Section title="Services" aside={number(all.length)} folded><ServiceTable services={all} {deployments} caption="Services of {name}" /></Section>{/if}
          <Section title="Secrets" folded><SecretList project={name} /></Section>
          <Section title="Volumes" aside={number(project.volumes.length)} folded>
            {#if project.volumes.length > 0}
              <table class="list">
                <caption class="visually-hidden">Volumes of {name}</caption>
                <thead><tr><th scope="col">Name</th><th scope="col">Host</th><th scope="col">Status</th></tr></thead>
                <tbody>
                  {#each project.volumes as volume (`${volume.name} ${volume.host}`)}
                    <tr><td><a href="/backups?project={encodeURIComponent(name)}">{volume.name}</a></td><td><HostLink name={volume.host} /></td><td>{#if volume.used}in use{:else}<span class="muted">unused</span>{/if}</td></tr>
                  {/each}
                </tbody>
              </table>
            {:else}<p class="muted small">None yet</p>{/if}
          </Section>
          {#if all.length > 0}<Section title="Image updates" folded><ImageUpdates project={name} deploying={Boolean(project.deployment)} /></Section>{/if}
          <Section title="Removal" folded><RemoveProject {project} /></Section>
        </div>
        <div class="rail">
          {@render repository()}
          <Section title="Recent deployments"><DeploymentTable deployments={deployments.slice(0, 5)} small /></Section>
        </div>
      </div>
      <AsCommand
        command="muster projects show {shellQuote(name)}" call={curl(window.location.origin, `${api.base}${projectPath(name)}`)}
        more={[{ name: 'env', text: `muster env list ${shellQuote(name)}` }, { name: 'secrets', text: `muster secrets list ${shellQuote(name)}` }, { name: 'set a secret', text: `muster secrets set ${shellQuote(`${name}/NAME`)} < FILE` }, { name: 'images', text: `muster images check ${shellQuote(name)}` }, { name: 'remove', text: `muster projects rm ${shellQuote(name)}` }]} />
    {:else if !watched.error}<p class="muted" role="status">Loading project</p>{/if}
  {/if}
</div>

{#if asking === 'redeploy'}<RedeployDialog project={name} onclose={() => (asking = null)} />
{:else if asking && project}<AdditionDialog {project} {source} kind={asking} ondone={() => git.soon()} onclose={() => (asking = null)} />{/if}

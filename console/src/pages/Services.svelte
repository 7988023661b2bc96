<!-- What runs: the services of every project, and whether each is as it should be. Without any it teaches the first one. -->
<script lang="ts">
  import ActButton from '../components/ActButton.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import CodeView from '../components/CodeView.svelte';
  import Fault from '../components/Fault.svelte';
  import Notice from '../components/Notice.svelte';
  import OpenButton from '../components/OpenButton.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import Section from '../components/Section.svelte';
  import ServiceCard from '../components/ServiceCard.svelte';
  import { api } from '../lib/api';
  import { openUrl } from '../lib/apps';
  import { hosts } from '../lib/hosts';
  import { ingress } from '../lib/ingress';
  import { deploymentHref, logsHref, projectHref, router } from '../lib/router.svelte';
  import { awayWords, deploymentSentence, servicesSentence } from '../lib/service-words';
  import { services } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { curl } from '../lib/shell';
  import { count } from '../lib/text';
  import { FIRST_COMPOSE } from '../lib/wish';
  import { Watched } from '../lib/watched.svelte';

  const list = new Watched(() => services.projects());
  $effect(() => list.follow('projects', 'hosts'));
  const addresses = new Watched(() => Promise.all([ingress.domains(), hosts.list()]), { gapMs: 2000 });
  $effect(() => addresses.follow('projects', 'hosts'));
  const q = $derived(new URLSearchParams(router.search).get('q') ?? '');
  const inTrash = $derived(list.value?.filter((project) => project.in_trash) ?? []);
  const projects = $derived(list.value?.filter((project) => !project.in_trash) ?? []);
  const all = $derived(projects.flatMap((project) => project.services));
  const shown = $derived(projects.map((project) => ({ ...project, services: project.services.filter((one) => !q || `${one.project}/${one.name} ${one.image}`.includes(q)) })).filter((project) => !q || project.services.length > 0));

  function search(event: Event): void {
    const text = (event.currentTarget as HTMLInputElement).value.trim();
    router.go(text ? `/services?q=${encodeURIComponent(text)}` : '/services', true);
  }
</script>

<svelte:head><title>Projects · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="Projects" summary={list.value && servicesSentence(all)}>
    {#if all.length > 0}<label><span class="visually-hidden">Search</span><input class="field" type="search" data-search placeholder="Search  ( / )" value={q} oninput={search} autocomplete="off" spellcheck="false" /></label>{/if}
    <ActButton look="primary" onclick={() => router.go('/new-project')} why={session.whyNot('operator')}>New project</ActButton>
  </PageTitle>
  <Fault what="Could not load the list" error={list.error}><button type="button" class="button" onclick={() => list.soon()}>Try again</button></Fault>
  {#if awayWords(all)}<Notice tone="warn" title={awayWords(all)} />{/if}
  {#each shown as project (project.name)}
    <Section title={project.name} aside={count(project.services.length, 'service')}>
      {#if project.deployment}
        <Notice tone={project.deployment.state === 'running' ? 'info' : 'warn'} title={deploymentSentence(project.deployment)}><a href={deploymentHref(project.deployment.id)}>View progress</a></Notice>
      {/if}
      {#if project.services.length > 0}
        <ul>{#each project.services as service (service.id)}<ServiceCard {service} />{/each}</ul>
      {:else}<p class="muted small">No services deployed{project.volumes.length > 0 ? `; ${count(project.volumes.length, 'volume')} ${project.volumes.length === 1 ? 'is' : 'are'} kept` : ''}.</p>{/if}
      <p class="links small">{#if addresses.value}<OpenButton url={openUrl(project.services, addresses.value[0], addresses.value[1].items)} primary={false} />{/if} <a href={projectHref(project.name)}>Project {project.name}</a> <a href={logsHref(project.name)}>Logs</a> <a href="/deploy?project={encodeURIComponent(project.name)}">Edit files</a> <a href="/deployments?project={encodeURIComponent(project.name)}">Deployments</a></p>
    </Section>
  {:else}
    {#if list.value && q}<p class="muted">No matching services <a href="/services">Show all projects</a></p>
    {:else if list.value}
      <p>Start a project from a repository or an image. Or save this as <code>compose.yaml</code> and run <code>muster deploy</code> in the same directory, or <a href="/deploy">deploy it in the console</a>. You need at least one host; open <a href="/hosts">Hosts</a> to add one.</p>
      <CodeView text={FIRST_COMPOSE} name="compose.yaml" numbers={false} />
      <CodeView text="muster deploy" name="command" numbers={false} />
    {/if}
  {/each}
  {#if inTrash.length > 0}<p class="muted">In the trash: {#each inTrash as { name }, at (name)}{at > 0 ? ', ' : ''}<a href={projectHref(name)}>{name}</a>{/each}</p>{/if}
  <AsCommand command="muster services list" call={curl(window.location.origin, `${api.base}/services`)} more={[{ name: 'projects', text: 'muster projects list' }, { name: 'replicas', text: 'muster ps' }]} />
</div>

<style>
  .links { display: flex; flex-wrap: wrap; align-items: center; gap: 0 var(--u4); padding-top: var(--u3); }
  .links a { line-height: 24px; font-weight: 500; text-decoration-line: none; }
  ul { display: grid; grid-template-columns: repeat(auto-fill, minmax(min(100%, 290px), 1fr)); gap: var(--u4); }
  ul:not(:first-child) { margin-top: var(--u3); }
</style>

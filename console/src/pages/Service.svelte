<!-- One service, live: its replicas and where they are, what went wrong in the engine's words, its releases with the way
     back to each, and what can be done. -->
<script lang="ts">
  import AsCommand from '../components/AsCommand.svelte';
  import Conditions from '../components/Conditions.svelte';
  import DatabaseConnection from '../components/DatabaseConnection.svelte';
  import DeploymentTable from '../components/DeploymentTable.svelte';
  import FailoverStatus from '../components/FailoverStatus.svelte';
  import Fault from '../components/Fault.svelte';
  import KeyValues, { type Fact } from '../components/KeyValues.svelte';
  import NotFound from '../components/NotFound.svelte';
  import Notice from '../components/Notice.svelte';
  import OpenButton from '../components/OpenButton.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import PartsNav from '../components/PartsNav.svelte';
  import Placement from '../components/Placement.svelte';
  import Prose from '../components/Prose.svelte';
  import ReleaseList from '../components/ReleaseList.svelte';
  import ReplicaTable from '../components/ReplicaTable.svelte';
  import Section from '../components/Section.svelte';
  import ServiceActions from '../components/ServiceActions.svelte';
  import ServiceData from '../components/ServiceData.svelte';
  import ServiceDomains from '../components/ServiceDomains.svelte';
  import ServiceMove from '../components/ServiceMove.svelte';
  import UsageCharts from '../components/UsageCharts.svelte';
  import { api } from '../lib/api';
  import { openUrl } from '../lib/apps';
  import { qualified } from '../lib/conditions';
  import { failuresOf, reportsFailedDeployment } from '../lib/failures';
  import { hosts } from '../lib/hosts';
  import { ingress } from '../lib/ingress';
  import { deploymentHref, logsHref, projectHref, serviceHref } from '../lib/router.svelte';
  import { awayWords, deploymentSentence, fullName, hasFailed, isOver, stateWords } from '../lib/service-words';
  import { servicePath, services, type Release } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { curl, shellQuote } from '../lib/shell';
  import { markOf } from '../lib/states';
  import { number, oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  const { project, service: name }: { project: string; service: string } = $props();
  let back = $state.raw<Release | null>(null);

  async function read() {
    const [service, releases, { items }, domains, machines] = await Promise.all([
      services.get(project, name), services.releases(project, name), services.deployments({ project, limit: '50' }), ingress.domains(), hosts.list(),
    ]);
    return { service, releases, domains, hosts: machines.items, deployments: items.filter((one) => one.services.some((it) => it.name === name)) };
  }
  const watched = new Watched(read);
  $effect(() => watched.follow(['projects', project], 'hosts'));
  const seen = $derived(watched.value);
  const service = $derived(seen?.service ?? null);
  const tone = $derived(service && qualified(markOf('service', service.state), service.conditions).tone);
  const last = $derived(seen?.deployments[0] ?? null);
  /** The failure of the last deployment has a notice of its own. */
  const conditions = $derived(service?.conditions?.filter((condition) => !(last && hasFailed(last) && reportsFailedDeployment(condition))));
  const replicas = $derived([...(service?.replicas ?? [])].sort((one, other) => one.number - other.number || one.release - other.release));
  const facts = $derived<Fact[]>(service ? [
    { name: 'Image', value: service.image, code: true },
    { name: 'Release', value: service.release === null ? 'none yet' : service.release },
    { name: 'Replicas', value: `${number(service.ready)} of ${number(service.wanted)} ready` },
    { name: 'Ports', value: service.ports.map((port) => oneLine(port, 60)).join(', ') || 'none', code: true },
  ] : []);
  const full = $derived(`${project}/${name}`);
</script>

<svelte:head><title>{full} · Muster</title></svelte:head>

<div class="page">
  {#if watched.error?.status === 404}
    <NotFound what="Service {oneLine(full, 120)}" back={['/services', 'projects']}>It may have been removed.</NotFound>
  {:else}
    <PageTitle title={full} summary={service && `${fullName(service)} ${stateWords(service)}.`} {tone} crumbs={[['/services', 'Projects'], [projectHref(project), project]]}>
      {#if seen}
        <OpenButton url={openUrl([seen.service], seen.domains, seen.hosts)} />
        <ServiceActions service={seen.service} releases={seen.releases} canMove={seen.hosts.length > 1} {back} onclose={() => (back = null)} />
      {/if}
    </PageTitle>
    <PartsNav label="Service pages" parts={[{ href: serviceHref(project, name), name: 'Service', here: true }, { href: logsHref(project, name), name: 'Logs' }, { href: `${serviceHref(project, name)}/terminal`, name: 'Terminal' }]} />
    <Fault what="Could not load data" error={watched.error}><button type="button" class="button" onclick={() => watched.soon()}>Try again</button></Fault>
    {#if service && seen}
      <Conditions {conditions} />
      {#if last && (!isOver(last) || hasFailed(last))}
        <Notice tone={last.state === 'running' ? 'info' : last.state === 'rolling back' ? 'warn' : 'bad'} title={deploymentSentence(last)}>
          {#each failuresOf(last) as { cause }, at (at)}<p><bdi><Prose text={oneLine(cause, 600)} /></bdi></p>{/each}
          <a href={deploymentHref(last.id)}>See deployment {last.id}</a>
        </Notice>
      {/if}
      {#if awayWords([service])}<Notice tone="warn" title={awayWords([service])} />{/if}
      <ServiceMove {project} service={name} />
      <FailoverStatus only={replicas.map((replica) => replica.host)} />
      <DatabaseConnection {service} />
      <ServiceData {project} service={name} />
      <UsageCharts path={servicePath(project, name)} sources={[{ project, service: name }]} hasDomain={seen.domains.some((domain) => domain.project === project && domain.service === name)} />
      <Section title="Replicas" aside={number(replicas.length)}><ReplicaTable {replicas} /></Section>
      <ServiceDomains {project} service={name} />
      <div class="two">
        <div>
          <Section title="Releases" aside={number(seen.releases.length)}>
            {#if seen.releases.length > 0}<ReleaseList releases={seen.releases} why={session.whyNot('operator')} onback={(release) => (back = release)} />{:else}<p class="muted small">None yet</p>{/if}
          </Section>
          <Section title="Recent deployments" folded><DeploymentTable deployments={seen.deployments.slice(0, 5)} small /></Section>
        </div>
        <div class="rail">
          <Section title="Details"><KeyValues {facts} /></Section>
          <!-- With one host, the placement only explains why a replica has none. -->
          {#if seen.hosts.length > 1 || replicas.length < service.wanted}<Section title="Placement"><Placement {project} service={name} /></Section>{/if}
        </div>
      </div>
      <AsCommand
        command="muster services show {shellQuote(full)}" call={curl(window.location.origin, `${api.base}${servicePath(project, name)}`)}
        more={[
          { name: 'logs', text: `muster logs ${shellQuote(full)} -f` }, { name: 'scale', text: `muster services scale ${shellQuote(full)}=${service.wanted + 1}` },
          { name: 'releases', text: `muster services releases ${shellQuote(full)}` }, { name: 'roll back', text: `muster services rollback ${shellQuote(full)}` },
          { name: 'remove', text: `muster services rm ${shellQuote(full)}` },
        ]} />
    {:else if !watched.error}<p class="muted" role="status">Loading service</p>{/if}
  {/if}
</div>

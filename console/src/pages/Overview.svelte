<!-- The landing page: whether anything needs attention, the traffic, and the next step. An empty server offers both products. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import AttentionList from '../components/AttentionList.svelte';
  import type { Demo } from '../components/DemoFleet.svelte';
  import LazyPage from '../components/LazyPage.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import Section from '../components/Section.svelte';
  import { api } from '../lib/api';
  import { checklist } from '../lib/checklist.svelte';
  import { needsAttention } from '../lib/conditions';
  import { fleet } from '../lib/fleet.svelte';
  import type { Host } from '../lib/hosts';
  import type { Domain } from '../lib/ingress';
  import type { Schema } from '../lib/openapi';
  import { router, serviceHref } from '../lib/router.svelte';
  import { isAsMeant, isDeployed } from '../lib/service-words';
  import type { Service } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { curl } from '../lib/shell';
  import type { Tone } from '../lib/states';
  import { count, number } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  /** For a user with a scope, the traffic chart takes one request per service. */
  const MOST_CHARTED = 20;
  const loadFirstRun = () => import('../components/FirstRun.svelte');
  const loadDemo = () => import('../components/DemoFleet.svelte');
  const loadChecklist = () => import('../components/Checklist.svelte');
  const loadSetup = () => import('../components/SetupList.svelte');
  const loadCapacity = () => import('../components/Capacity.svelte');
  const loadTraffic = () => import('../components/TrafficCharts.svelte');
  const loadThroughput = () => import('../components/ThroughputCharts.svelte');
  const loadLoss = () => import('../components/Loss.svelte');
  const loadRollout = () => import('../components/RolloutLine.svelte');
  const loadBreakdown = () => import('../components/FleetBreakdown.svelte');
  const seen = $derived(fleet.overview);
  /** Not through each feature's client, which would add all of them to the first load. */
  const list = async <T,>(path: string): Promise<T[]> => (await api.get<{ items: T[] }>(path)).items;
  const status = new Watched(() => api.get<Schema['Status']>('/status'), { gapMs: 2000, repeatMs: 10_000 });
  const ofHosting = new Watched(async () => {
    const [hosts, services] = await Promise.all([list<Host>('/hosts'), list<Service>('/services')]);
    return { hosts, services: services.filter((service) => isDeployed(service) || needsAttention(service)) };
  }, { gapMs: 2000 });
  const domains = new Watched(() => list<Domain>('/domains'), { gapMs: 2000 });
  const demo = new Watched(() => api.get<Demo>('/dev/demo'));
  const mayHaveDemo = $derived(seen?.development === true && !session.scope);
  untrack(() => fleet.refresh());
  $effect(() => status.follow('agents', 'assignments', 'hosts', 'projects', 'alerts'));
  $effect(() => ofHosting.follow('hosts', 'projects'));
  $effect(() => domains.follow('projects'));
  $effect(() => (mayHaveDemo ? demo.follow() : undefined));

  const hosts = $derived(ofHosting.value?.hosts ?? []);
  const services = $derived(ofHosting.value?.services ?? []);
  const served = $derived([...new Set(domains.value?.map(({ project, service }) => serviceHref(project, service)))]);
  const agents = $derived(seen?.agents.total ?? 0);
  const hasDemo = $derived(mayHaveDemo && (demo.value?.agents ?? 0) > 0);
  const hasRealHost = $derived(hosts.length > (demo.value?.app?.simulated ? 1 : 0));
  const isLoaded = $derived(seen !== null && [ofHosting, ...(mayHaveDemo ? [demo] : [])].every(({ value, error }) => value ?? error));
  const isEmpty = $derived(isLoaded && !hasDemo && !ofHosting.error && agents + hosts.length + services.length === 0);
  /** The checklist gives way if the other product is used first. */
  const hasChecklist = $derived(checklist.open && (checklist.agent !== null || (!hasDemo && (agents > 0 || hosts.length === 0))));

  let wasEmpty = false;
  $effect(() => {
    if (wasEmpty && agents > 0 && !session.scope) checklist.begin();
    wasEmpty = isEmpty;
  });

  const amount = (state: string): number => seen?.config[state.replaceAll(' ', '_') as keyof typeof seen.config] ?? 0;
  const problems = $derived(status.value?.items.filter(({ condition }) => needsAttention({ conditions: [condition] })) ?? []);
  const isServerAdmin = $derived(!session.scope && !session.whyNot('admin'));
  const isSetup = ({ condition }: Schema['StatusItem']): boolean => condition.rule === 'setup_incomplete';
  /** An admin has the set-up items in a list of their own. */
  const others = $derived(problems.filter((item) => !isServerAdmin || !isSetup(item)));
  const notices = $derived(status.value?.notices?.filter((item) => !isSetup(item)) ?? []);
  const figures = $derived([
    { label: 'Agents connected', href: '/agents', amount: seen?.agents.connected ?? 0, of: agents },
    { label: 'Hosts online', href: '/hosts', amount: hosts.filter(({ state }) => state === 'online').length, of: hosts.length },
    { label: 'Services in desired state', href: '/services', amount: services.filter(isAsMeant).length, of: services.length },
  ].filter(({ of }) => of > 0));

  const headline = $derived.by((): { summary: string | null; tone?: Tone } => {
    if (status.error) return { summary: 'The status is unknown.', tone: 'idle' };
    if (!status.value || !isLoaded) return { summary: null };
    const tone = problems.some(({ condition }) => condition.health === 'critical') ? 'bad' : 'warn';
    if (problems.length > 0) return { summary: `${count(problems.length, 'problem')} ${problems.length === 1 ? 'needs' : 'need'} attention.`, tone };
    if (isEmpty) return { summary: session.scope ? 'Nothing is in your scope yet.' : 'No agents or hosts yet. Start with either; one server does both.' };
    return { summary: 'Nothing needs attention.', tone: 'ok' };
  });

  /** The demo, the checklist and the first screen have their own next action. */
  const next = $derived.by((): [label: string, href: string] | null => {
    if (!isLoaded || isEmpty || hasDemo || hasChecklist) return null;
    if (problems[0]) return ['Open the first problem', problems[0].path];
    if (session.whyNot('operator')) return null;
    if (amount('unmanaged') > 0 && amount('unmanaged') + amount('not configurable') === agents) return ['Configure your agents', '/new-config'];
    if (hosts.length > 0) return [services.length === 0 ? 'Deploy your first app' : 'New project', '/new-project'];
    return session.scope ? null : ['Connect an agent', '/connect'];
  });
</script>

<svelte:head><title>Overview · Muster</title></svelte:head>

{#snippet traffic()}
  <div class="traffic">
    <ul class="figures">
      {#each figures as { label, href, amount, of } (label)}
        <li><a {href}>{label} <span><strong class="figure">{number(amount)}</strong> of {number(of)}</span></a></li>
      {/each}
    </ul>
    {#if agents > 0 && !session.scope}<LazyPage load={loadThroughput} props={{}} />{/if}
    {#if agents > 0}<LazyPage load={loadLoss} props={{}} />{/if}
    {#if served.length > 0 && (!session.scope || served.length <= MOST_CHARTED)}<LazyPage load={loadTraffic} props={{ paths: session.scope ? served : [''] }} />{/if}
    {#if hosts.length > 0}<LazyPage load={loadCapacity} props={{ hosts }} />{/if}
  </div>
{/snippet}

<div class="page">
  <PageTitle title="Overview" {...headline}>
    {#if next}<a class="button primary" href={next[1]}>{next[0]}</a>
    {:else if hasDemo}
      <a class="button" href="/connect">Connect your own Collector</a>
      <a class="button" href={hasRealHost ? '/new-project' : '/hosts/add'}>{hasRealHost ? 'Deploy an app' : 'Add a Docker host'}</a>
    {/if}
  </PageTitle>
  {#if !seen || !isLoaded}<p class="muted" role="status">Loading overview</p>
  {:else}
    {#if hasChecklist}<LazyPage load={loadChecklist} props={{ dismissible: true }} />
    {:else if isEmpty && !session.scope}<LazyPage load={loadFirstRun} props={{ oncollector: () => checklist.follow(null), onhost: () => router.go('/hosts/add') }} />{/if}
    {#if hasDemo}<LazyPage load={loadDemo} props={{}} />{/if}
    {#if others.length > 0 || status.error || (problems.length === 0 && notices.length > 0)}
      <AttentionList items={status.value ? others : null} {notices} failed={status.error !== null} />
    {/if}
    {#if isServerAdmin && (!isEmpty || problems.length > 0)}<LazyPage load={loadSetup} props={{}} />{/if}
    {#if !hasDemo && figures.length > 0}<div class="panel picture">{@render traffic()}</div>{/if}
    {#if seen.rollouts.length > 0}<Section title="Active rollouts">{#each seen.rollouts as assignment (assignment.id)}<LazyPage load={loadRollout} props={{ assignment }} />{/each}</Section>{/if}
    {#if hasDemo}<Section title="Totals and traffic" folded lazy>{@render traffic()}</Section>{/if}
    {#if agents > 0}<LazyPage load={loadBreakdown} props={{ overview: seen }} />{/if}
    {#if !isEmpty}<AsCommand command="muster status" more={hasDemo ? [{ name: 'bad revision', text: 'muster dev bad-rollout' }] : []} call={curl(window.location.origin, `${api.base}/status`)} />{/if}
  {/if}
</div>

<style>
  .picture { padding: 20px var(--u6); }
  .traffic { display: grid; grid-template-columns: minmax(0, 1fr); gap: var(--u6); }
  .figures { display: flex; flex-wrap: wrap; gap: var(--u3) 56px; }
  .figures a { display: grid; color: var(--text-muted); text-decoration: none; }
  .figures a:hover { color: var(--accent); }
  @media (max-width: 640px) {
    .picture { padding: var(--u3); }
    .figures { column-gap: var(--u6); }
  }
</style>

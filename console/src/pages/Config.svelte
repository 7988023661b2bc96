<!-- One configuration: what is live of it, its latest files, its history, and who it is given to. -->
<script lang="ts">
  import ActButton from '../components/ActButton.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import ConfirmDialog from '../components/ConfirmDialog.svelte';
  import Fault from '../components/Fault.svelte';
  import FilesView from '../components/FilesView.svelte';
  import Menu from '../components/Menu.svelte';
  import NotFound from '../components/NotFound.svelte';
  import Notice from '../components/Notice.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import RevisionList from '../components/RevisionList.svelte';
  import RolloutLine from '../components/RolloutLine.svelte';
  import Pipelines from '../components/Pipelines.svelte';
  import Section from '../components/Section.svelte';
  import StatusMark from '../components/StatusMark.svelte';
  import { api } from '../lib/api';
  import { assignments, rollHref } from '../lib/assignments';
  import { clock } from '../lib/clock.svelte';
  import { runningWords } from '../lib/config-words';
  import { configs } from '../lib/configs';
  import { readDraft } from '../lib/drafts';
  import { configHref, router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl, shellQuote } from '../lib/shell';
  import { can } from '../lib/states';
  import { count, number, oneLine, visible } from '../lib/text';
  import { ago } from '../lib/time';
  import { Watched } from '../lib/watched.svelte';

  const { name }: { name: string } = $props();
  const STATES = ['in sync', 'offered', 'applying', 'failed', 'drifted'] as const;

  async function read() {
    const [detail, history, uses] = await Promise.all([configs.get(name), configs.history(name), assignments.list({ config: name })]);
    const counts = await Promise.all(STATES.map(async (state) => (await api.agents(String(new URLSearchParams({ config: name, config_state: state, limit: '1' })))).total));
    const synced = await api.agents(String(new URLSearchParams({ config: name, config_state: 'in sync', state: 'connected', limit: '10' })));
    // One agent that runs the latest revision lends the graph its health and rates.
    const example = synced.items.find((agent) => agent.config.revision === detail.value.revision && can(agent, 'ReportsEffectiveConfig'));
    return { ...detail, example, history: history.items, uses: uses.items, counts: STATES.map((state, at) => ({ state, amount: counts[at] ?? 0 })) };
  }
  const watched = new Watched(read, { gapMs: 1500 });
  $effect(() => watched.follow(['configs', name], 'assignments', 'agents'));

  const draft = $derived(readDraft(name));
  const seen = $derived(watched.value);
  const config = $derived(seen?.value ?? null);
  const behind = $derived(seen ? seen.uses.filter((one) => one.revision !== seen.value.revision && one.state !== 'clearing') : []);
  /** With several, each has its own link in the list of rollouts. */
  const outdated = $derived(behind.length === 1 ? behind[0] : undefined);
  /** A rollout that has changed since the last save may have been rolled back from that revision on purpose. */
  const next = $derived(config?.assignments === 0 ? 'assign' : outdated && config && Date.parse(config.updated_at) >= Date.parse(outdated.updated_at) ? 'roll out' : 'edit');
  const mayChange = $derived(!session.whyNot('operator'));
  const assignHref = $derived(`/new-assignment?config=${encodeURIComponent(name)}`);
  let deleting = $state(false);
  /** What the dialog began with. */
  let describing = $state.raw<{ description: string; etag: string | null } | null>(null);
  let text = $state('');
  const used = $derived(config !== null && config.assignments > 0 ? `Used by ${count(config.assignments, 'rollout')}; delete ${config.assignments === 1 ? 'that' : 'those'} first.` : null);

  const sentence = $derived.by(() => {
    if (!config) return '';
    const saved = `Revision ${config.revision} is the latest, saved by ${oneLine(config.author)} ${ago(config.updated_at, clock.now) ?? ''}.`;
    if (config.assignments === 0 && config.agents === 0) return `${saved} Not assigned to any agents.`;
    if (config.assignments === 0) return `${saved} Pinned on ${count(config.agents, 'agent')}.`;
    return `${saved} ${runningWords(config.revision, seen?.uses ?? [])}`;
  });

  async function remove(): Promise<void> {
    await configs.remove(name, seen?.etag ?? null);
    router.go('/configs');
  }

  async function describe(): Promise<void> {
    // A new revision changes the version too, but is no conflict.
    const etag = config?.description === describing?.description ? seen?.etag : describing?.etag;
    await configs.describe(name, text.trim(), etag ?? null);
    watched.soon();
  }
</script>

{#snippet facts()}{#if config?.description}<bdi>{visible(config.description)}</bdi>{/if}{/snippet}

<svelte:head><title>{name} · Muster</title></svelte:head>

<div class="page">
  {#if watched.error?.status === 404}
    <NotFound what="Configuration “{oneLine(name)}”" back={['/configs', 'configurations']} />
  {:else}
    <PageTitle title={name} summary={sentence} crumbs={[['/configs', 'Configurations']]} {facts}>
      {#if config}
        {#if mayChange && next === 'assign'}<a class="button primary" href={assignHref}>Assign to agents</a>
        {:else if mayChange && outdated}<a class="button" class:primary={next === 'roll out'} href={rollHref(outdated.id, config.revision)}>Roll out revision {config.revision}</a>{/if}
        <ActButton look={next === 'edit' ? 'primary' : ''} why={session.whyNot('operator')} onclick={() => router.go(`${configHref(name)}/edit`)}>Edit</ActButton>
        {#if mayChange}
          <Menu>
            {#if next !== 'assign'}<a class="button" href={assignHref}>Assign to other agents</a>{/if}
            <button type="button" class="button" onclick={() => ((text = config.description), (describing = { description: text, etag: seen?.etag ?? null }))}>Set description</button>
            <ActButton look="danger" why={used} onclick={() => (deleting = true)}>Delete</ActButton>
          </Menu>
        {/if}
      {/if}
    </PageTitle>
    <Fault what="Could not load data" error={watched.error}><button type="button" class="button" onclick={() => watched.soon()}>Try again</button></Fault>
  {/if}
  {#if config && seen && watched.error?.status !== 404}
    {#if draft}<Notice tone="info" title="This browser has a draft from {ago(draft.at, clock.now)}."><a href="{configHref(name)}/edit">Continue editing</a></Notice>{/if}
    {#if seen.example}
      {#key seen.example.instance_uid}<Pipelines path="/agents/{seen.example.instance_uid}/pipelines" uid={seen.example.instance_uid} files={config.files} config={name} aside="as run by {oneLine(seen.example.host ?? seen.example.name ?? 'one agent', 80)}" />{/key}
    {:else}<Pipelines path="{configs.path(name)}/pipelines?revision={config.revision}&from=0" files={config.files} config={name} aside={config.assignments > 0 ? `of revision ${config.revision}` : null} />{/if}
    <div class="two">
      <div>
        <Section title="Revision {config.revision}" aside={count(config.files.length, 'file')}><FilesView files={config.files} /></Section>
      </div>
      <div class="rail">
        <Section title="Rollouts">
          {#if config.agents > 0}
            <ul class="counts">
              {#each seen.counts.filter((one) => one.amount > 0) as { state, amount } (state)}
                <li><a href="/agents?{new URLSearchParams({ config: name, config_state: state })}"><strong>{number(amount)}</strong> <StatusMark kind="config" word={state} /></a></li>
              {/each}
            </ul>
          {/if}
          {#each seen.uses as assignment (assignment.id)}
            <RolloutLine {assignment} />
            {#if mayChange && !outdated && behind.includes(assignment)}<p class="small behind"><a href={rollHref(assignment.id, config.revision)}>Roll out revision {config.revision}</a></p>{/if}
          {:else}<p class="muted small">No rollouts.</p>{/each}
        </Section>
        <Section title="History" aside={count(seen.history.length, 'revision')}><RevisionList {name} revisions={seen.history} /></Section>
      </div>
    </div>
    <AsCommand command="muster configs show {shellQuote(name)}" call={curl(window.location.origin, `${api.base}${configs.path(name)}`)} />
  {:else if !watched.error}<p class="muted" role="status">Loading configuration</p>{/if}
</div>

{#if deleting}
  <ConfirmDialog title="Delete {name}?" action="Delete {name}" command="muster configs rm {shellQuote(name)}" danger typed={name} act={remove} onclose={() => (deleting = false)}>
    <p>Its {count(seen?.history.length ?? 0, 'revision')} {seen?.history.length === 1 ? 'is' : 'are'} deleted. This cannot be undone. It is unassigned, so no agents are affected.</p>
  </ConfirmDialog>
{/if}
{#if describing}
  <ConfirmDialog title="Edit description" action="Save description" act={describe} onclose={() => (describing = null)}>
    <label>Description <input class="field" bind:value={text} maxlength="500" autocomplete="off" /></label>
  </ConfirmDialog>
{/if}

<style>
  .counts { display: flex; flex-wrap: wrap; gap: 0 var(--u4); font-size: var(--size); }
  .counts a { text-decoration: none; display: inline-flex; gap: 6px; line-height: 28px; align-items: baseline; color: var(--text); }
  @media (max-width: 900px) {
    /* Who has it matters more on a small screen than what is in it. */
    .two > :last-child { order: -1; }
  }
  .behind { padding: var(--u1) 0 var(--u2); }
</style>

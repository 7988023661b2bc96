<!-- One assignment, live: how far its rollout is, what failed and why, what can be done, and what was done to it. -->
<script lang="ts">
  import AsCommand from '../components/AsCommand.svelte';
  import AssignedTable from '../components/AssignedTable.svelte';
  import AuditList from '../components/AuditList.svelte';
  import Conditions from '../components/Conditions.svelte';
  import FailureGroups from '../components/FailureGroups.svelte';
  import Fault from '../components/Fault.svelte';
  import GateCoverage from '../components/GateCoverage.svelte';
  import KeyValues, { type Fact } from '../components/KeyValues.svelte';
  import Notice from '../components/Notice.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import Prose from '../components/Prose.svelte';
  import RemovedRollout from '../components/RemovedRollout.svelte';
  import RolloutActions from '../components/RolloutActions.svelte';
  import RolloutChart from '../components/RolloutChart.svelte';
  import RolloutFindings from '../components/RolloutFindings.svelte';
  import RolloutSavings from '../components/RolloutSavings.svelte';
  import Section from '../components/Section.svelte';
  import StageBar from '../components/StageBar.svelte';
  import StageStatus from '../components/StageStatus.svelte';
  import StatusMark from '../components/StatusMark.svelte';
  import Age from '../components/Age.svelte';
  import { api } from '../lib/api';
  import { kindOf, revisionName, revisionsOf } from '../lib/assignable';
  import { allows, assignments, rollCommand } from '../lib/assignments';
  import { audit } from '../lib/audit';
  import { checklist } from '../lib/checklist.svelte';
  import { assignmentMark, assignmentSentence, pausedAt, pauseTitle, revisionLabel, selectorWords, subjectOf } from '../lib/rollout-words';
  import { agentHref, assignmentHref, configHref, router } from '../lib/router.svelte';
  import { curl, shellQuote } from '../lib/shell';
  import { strategyFacts } from '../lib/strategy';
  import { count, matching, number, oneLine, visible } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  const { id }: { id: string } = $props();
  const state = $derived(new URLSearchParams(router.search).get('state') ?? '');
  const roll = $derived(Number(new URLSearchParams(router.search).get('roll')) || null);

  async function read() {
    const [one, agents, failed, trail] = await Promise.all([
      assignments.get(id), assignments.agents(id, state), assignments.agents(id, 'failed'), audit.list({ object: `assignment/${id}`, limit: '20' }).catch(() => null),
    ]);
    return { ...one, agents, failed, trail, revisions: await revisionsOf(one.value.config) };
  }
  const watched = new Watched(read);
  $effect(() => watched.follow(['assignments', id], 'agents'));
  $effect(() => {
    void state;
    void watched.now();
  });
  const seen = $derived(watched.value);
  const one = $derived(seen?.value ?? null);
  /** A title that ticks would be read out again and again. */
  const readAt = $derived(one ? Date.now() + api.skew : 0);
  const mark = $derived(one && assignmentMark(one));
  const former = $derived(one?.rollback_revision ?? null);
  const single = $derived(one?.progress.matched === 1);
  const facts = $derived<Fact[]>(one ? [
    one.staged_secret ? { name: 'Secret', value: one.staged_secret } : { name: one.layer ? 'Layer' : kindOf(one.config), value: what },
    { name: 'Selector', value: selectorWords(one.selector), code: true },
    ...(single && one.priority === 0 && one.progress.outranked === 0 ? [] : [{ name: 'Priority', value: one.priority }]),
    ...(single || one.rollout_strategy?.stages?.length ? [] : [{ name: 'Batch size', value: `${one.rollout_batch_percent ?? one.batch_percent} %` }]),
    ...(one.rollout_strategy ? strategyFacts(one.rollout_strategy, single) : []),
    { name: 'Rollback target', value: allows(one, 'withdraw') ? 'what the agents have without this rollout' : former === null ? 'none: no earlier revision is known to have run' : revisionName(seen?.revisions ?? [], former) },
    ...(one.paired_revisions ?? []).map(({ revision, build }) => ({ name: build ? `With ${build} and later` : 'With other builds', value: `revision ${revision}` })),
    { name: 'Created', value: made },
    { name: 'Updated', value: changed },
  ] : []);
  const left = $derived(one ? [
    [one.progress.incapable, 'cannot accept it'] as const,
    [one.progress.outranked, one.progress.outranked === 1 ? 'is pinned or has a higher-priority rollout' : 'are pinned or have a higher-priority rollout'] as const,
  ].filter(([amount]) => amount > 0) : []);

  function show(word: string): void {
    router.go(`${assignmentHref(id)}${word ? `?state=${encodeURIComponent(word)}` : ''}`, true);
  }
</script>

{#snippet what()}{#if one}<a href={configHref(one.config)}>{one.config}</a> <a href={configHref(one.config, one.revision)}>{revisionLabel(one)}</a>{/if}{/snippet}
{#snippet target()}
  {#if one}<span>Rollout {one.id}</span>{/if}
  <!-- The summary gives the plain state. -->
  {#if one && mark && mark.word !== one.state}<StatusMark kind="assignment" word={one.state} as={mark} />{/if}
{/snippet}
{#snippet made()}{#if one}<Age time={one.created_at} /> by {oneLine(one.created_by)}{/if}{/snippet}
{#snippet changed()}{#if one}<Age time={one.updated_at} />{/if}{/snippet}

<svelte:head><title>{one ? subjectOf(one) : 'Rollout'} · Muster</title></svelte:head>

<div class="page">
  {#if watched.error?.status === 404}
    <RemovedRollout {id} />
  {:else}
    <PageTitle title={one ? `Rollout of ${subjectOf(one)}` : 'Rollout'} summary={one && assignmentSentence(one)} tone={mark?.tone} crumbs={[['/assignments', 'Rollouts']]} facts={target}>
      {#if one && seen}<RolloutActions assignment={one} etag={seen.etag} revisions={seen.revisions} {roll} ondone={() => watched.soon()} />{/if}
    </PageTitle>
    <Fault what="Could not load data" error={watched.error}><button type="button" class="button" onclick={() => watched.soon()}>Try again</button></Fault>
    {#if one && seen}
      {#if checklist.agent && one.kind === 'config'}<p><a href="/">Continue the Collector setup</a></p>{/if}
      {#if one.pause}
        <Notice tone={one.pause.kind === 'operator' ? 'warn' : 'bad'} title={pauseTitle(one, readAt)}>
          {#if one.pause.agent}<a href={agentHref(one.pause.agent)}><bdi>{pausedAt(one.pause)}</bdi></a>:{/if}
          <bdi><Prose text={visible(one.pause.text)} /></bdi>
        </Notice>
      {/if}
      {#if !one.pause && one.stage?.phase !== 'awaiting approval'}<Conditions conditions={one.conditions} all />{/if}
      {#if one.stage?.findings ?? one.stage?.data_notes}<Section title="Effect on the data"><RolloutFindings stage={one.stage} /></Section>{/if}
      <Section title="Progress" picture>
        <div class="progress">
          {#if one.state !== 'rolling back' && one.state !== 'rolled back'}<StageBar assignment={one} />{/if}
          <StageStatus assignment={one} />
          {#if left.length > 0 && one.progress.matched > 0}<p class="muted small">Of {matching(one.progress.matched)}, {left.map(([amount, words]) => `${number(amount)} ${words}`).join(', ')}.</p>{/if}
          <RolloutChart {id} moving={one.state === 'rolling' || one.state === 'rolling back'} />
        </div>
      </Section>
      {#if one.state === 'done'}{#key one.revision}<RolloutSavings {id} />{/key}{/if}
      <div class="two">
        <div>
          {#if seen.failed.items.length > 0}<Section title="Failures" aside={count(seen.failed.total, 'agent')}><FailureGroups agents={seen.failed.items} /></Section>{/if}
          <Section title="Agents" aside={number(seen.agents.total)}><AssignedTable agents={seen.agents.items} total={seen.agents.total} moving={one.state === 'rolling' || one.state === 'paused'} {state} onstate={show} /></Section>
        </div>
        <div class="rail">
          <Section title="Details"><KeyValues {facts} /><GateCoverage gates={one.gates} /></Section>
          {#if seen.trail}<Section title="History" folded>{#if seen.trail.items.length > 0}<AuditList items={seen.trail.items} ofOne />{:else}<p class="muted small">No activity yet</p>{/if}</Section>{/if}
        </div>
      </div>
      <AsCommand
        command="muster rollouts show {shellQuote(id)}" call={curl(window.location.origin, `${api.base}/assignments/${encodeURIComponent(id)}`)}
        more={[
          ...(['approve', 'pause', 'resume', 'abort', 'dismiss'] as const).filter((name) => allows(one, name)).map((name) => ({ name, text: `muster rollouts ${name} ${shellQuote(id)}` })),
          ...(former !== null && allows(one, 'roll back') ? [{ name: 'roll back', text: rollCommand('rollback', id, former, 100) }] : []),
        ]} />
    {:else if !watched.error}<p class="muted" role="status">Loading rollout</p>{/if}
  {/if}
</div>

<style>
  .progress { display: grid; gap: var(--u4); grid-template-columns: minmax(0, 1fr); }
</style>

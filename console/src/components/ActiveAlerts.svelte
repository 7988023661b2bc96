<!-- What is wrong now, and the silences that hold back its notifications. -->
<script lang="ts">
  import { alerts, ruleWords, type Alert, type Silence } from '../lib/alerts';
  import type { Schema } from '../lib/openapi';
  import { scopeWords } from '../lib/scopes';
  import { session } from '../lib/session.svelte';
  import type { Tone } from '../lib/states';
  import { Submission } from '../lib/submission.svelte';
  import { count, oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import ActButton from './ActButton.svelte';
  import Age from './Age.svelte';
  import AlertTable from './AlertTable.svelte';
  import Breakdown, { type Share } from './Breakdown.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Fault from './Fault.svelte';
  import PageTitle from './PageTitle.svelte';
  import Section from './Section.svelte';
  import Table from './Table.svelte';

  const DURATIONS = { '1 hour': 3600, '4 hours': 14_400, '1 day': 86_400, '1 week': 604_800 };
  const MOST_RULES = 4;
  const COLUMNS = [{ id: 'covers', head: 'Covers', least: 180 }, { id: 'until', head: 'Ends', least: 90, fold: 1 }, { id: 'by', head: 'Created by', least: 100, fold: 2 }, { id: 'buttons', head: 'Actions', least: 70 }];
  const watched = new Watched(() => Promise.all([alerts.list(), alerts.silences()]));
  $effect(() => watched.follow('alerts'));
  const why = $derived(session.whyNot('operator'));
  let form = $state<Schema['NewSilence'] | null>(null);
  const ending = new Submission();

  function summary(all: Alert[]): string {
    const firing = all.filter(({ state }) => state === 'firing').length;
    return all.length === 0 ? 'No active alerts.' : `${count(firing, 'alert')} firing${all.length > firing ? `, ${all.length - firing} pending` : ''}.`;
  }
  const isUrgent = ({ state, severity }: Alert): boolean => state === 'firing' && severity === 'critical';
  const toneOf = (all: Alert[]): Tone => (all.length === 0 ? 'ok' : all.some(isUrgent) ? 'bad' : 'warn');

  function sharesOf(all: Alert[]): Share[] {
    const groups = [...new Set(all.map(({ rule }) => rule))].map((rule) => ({ rule, own: all.filter((alert) => alert.rule === rule) }));
    const shares = groups.sort((one, next) => next.own.length - one.own.length).slice(0, MOST_RULES).map(({ rule, own }): Share => ({
      amount: own.length, mark: { word: ruleWords(rule), means: 'active alerts of this rule', tone: toneOf(own), shape: own.some(isUrgent) ? 'cross' : 'half' },
    }));
    const rest = all.length - shares.reduce((sum, { amount }) => sum + amount, 0);
    return [...shares, { amount: rest, mark: { word: 'Other', means: 'active alerts of other rules', tone: 'idle', shape: 'dash' } }];
  }
  const covers = ({ rule, project, subject }: Partial<Pick<Silence, 'rule' | 'project' | 'subject'>>): string =>
    [rule ? ruleWords(rule) : 'All alerts', subject && `of ${subject}`, project && `in project ${project}`].filter(Boolean).join(' ');
  const begin = (alert?: Alert): void => void (form = { rule: alert?.rule, subject: alert?.subject, project: '', duration_seconds: 3600, comment: '' });

  const end = ({ id }: Silence) => ending.run(() => alerts.endSilence(id).finally(() => watched.now()));
</script>

{#snippet cell(id: string, silence: Silence)}
  {#if id === 'covers'}<bdi>{oneLine(covers(silence) + (silence.scope ? `, within ${scopeWords(silence.scope)}` : ''), 300)}</bdi><bdi class="detail">{oneLine(silence.comment, 300)}</bdi>
  {:else if id === 'until'}<Age time={silence.until} />
  {:else if id === 'by'}{oneLine(silence.created_by, 60)}
  {:else if !why}<button type="button" class="button plain" aria-label="End the silence of {oneLine(covers(silence))}" onclick={() => end(silence)}>End</button>{/if}
{/snippet}

<PageTitle title="Alerts" summary={watched.value && summary(watched.value[0])} tone={watched.value && toneOf(watched.value[0])}>
  <ActButton {why} onclick={() => begin()}>Add silence</ActButton>
</PageTitle>
<Fault what="Could not load alerts" error={watched.error} />
{#if watched.value}
  {@const [active, silences] = watched.value}
  {#if active.length > 1}<Breakdown label="Alerts by rule" shares={sharesOf(active)} />{/if}
  <AlertTable alerts={active} none="An alert appears here when a rule's condition is met. To be notified, add a channel." onsilence={why ? undefined : begin} />
  <Fault what="Could not end the silence" error={ending.error} />
  {#if silences.length > 0}<Section title="Silences"><Table caption="Active silences" columns={COLUMNS} rows={silences} key={(silence) => silence.id} {cell} /></Section>{/if}
{/if}

{#if form}
  {@const silence = { ...form, project: form.project?.trim() || null }}
  <ConfirmDialog title="Silence alerts" action="Silence" act={() => alerts.silence(silence).then(() => watched.now())} onclose={() => (form = null)}>
    {#if !form.rule}<label>Project <input class="field" bind:value={form.project} placeholder="any" autocapitalize="none" /></label>{/if}
    <label>Duration <select class="field" bind:value={form.duration_seconds}>{#each Object.entries(DURATIONS) as [name, seconds] (name)}<option value={seconds}>{name}</option>{/each}</select></label>
    <label>Comment <input class="field" bind:value={form.comment} autocomplete="off" /></label>
    <p><bdi>{oneLine(covers(silence), 300)}</bdi>: no notifications are sent until the silence ends.</p>
  </ConfirmDialog>
{/if}

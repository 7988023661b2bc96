<!-- The jobs that services define, their schedules, and the history of runs. -->
<script lang="ts">
  import ActButton from '../components/ActButton.svelte';
  import Age from '../components/Age.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import ConfirmButton from '../components/ConfirmButton.svelte';
  import Fault from '../components/Fault.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import RunCommand from '../components/RunCommand.svelte';
  import Section from '../components/Section.svelte';
  import StatusMark from '../components/StatusMark.svelte';
  import Table from '../components/Table.svelte';
  import TaskTable from '../components/TaskTable.svelte';
  import { api } from '../lib/api';
  import { attentionWords } from '../lib/conditions';
  import { inScope, router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl, shellQuote } from '../lib/shell';
  import { JOB_KINDS, taskName, taskPath, tasks, type Job } from '../lib/tasks';
  import { count, number } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  const COLUMNS = [
    { id: 'name', head: 'Job', least: 130 }, { id: 'schedule', head: 'Schedule', least: 200, fold: 2, label: '' }, { id: 'next', head: 'Next run', least: 80, fold: 3 },
    { id: 'last', head: 'Last run', least: 170, fold: 1 }, { id: 'controls', head: 'Actions', least: 84 },
  ];
  const watched = new Watched(async () => (await tasks.jobs()).items);
  $effect(() => watched.follow('projects'));
  let oneOff = $state(false);
  const role = $derived(session.whyNot('operator'));

  function summary(jobs: Job[]): string {
    const failed = jobs.filter(({ last_run }) => ['failed', 'timed_out', 'lost'].includes(last_run?.state ?? '')).length;
    const parts = [count(jobs.length, 'job'), failed > 0 && `the last run of ${number(failed)} failed`, attentionWords(jobs)];
    return jobs.length === 0 ? 'No jobs yet' : `${parts.filter(Boolean).join('; ')}.`;
  }
  async function start({ project, service, name }: Job): Promise<void> {
    router.go(taskPath((await tasks.run(project, service, { job: name })).value.id));
  }
</script>

{#snippet cell(id: string, job: Job)}
  {#if id === 'name'}<a href="/jobs?{new URLSearchParams({ project: job.project, service: job.service, name: job.name })}">{taskName(job)}</a>
  {:else if id === 'schedule'}
    {#if job.schedule}<code>{job.schedule}</code> {job.timezone}{job.pre_deploy ? ', and before each release' : ''} <span class="detail">overlap: {job.overlap}, catch-up: {job.catch_up}</span>
    {:else}{job.pre_deploy ? 'before each release' : 'on demand'}{/if}
  {:else if id === 'next'}<Age time={job.next_run_at} none="–" />
  {:else if id === 'last'}
    {#if job.last_run}<StatusMark kind="task" word={job.last_run.state} conditions={job.conditions} /> <a href={taskPath(job.last_run.id)}><Age time={job.last_run.created_at} /></a>{:else}<span class="muted">never</span>{/if}
  {:else if !role}
    <ConfirmButton
      label="Run now" look="plain" name="Run now: {taskName(job)}" title="Run {taskName(job)} now?" action="Run job"
      command="muster jobs run {shellQuote(taskName(job))}" item={job} act={start}>
      <p>It runs once, with the service's current release. Its schedule does not change.</p>
    </ConfirmButton>
  {/if}
{/snippet}

<svelte:head><title>Jobs · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="Jobs" summary={watched.value && summary(watched.value.filter(inScope))}>
    <ActButton why={role} onclick={() => (oneOff = true)}>Run a command</ActButton>
  </PageTitle>
  <Fault what="Could not load jobs" error={watched.error} />
  {#if watched.value}
    <Table caption="Jobs" columns={COLUMNS} rows={watched.value.filter(inScope)} key={taskName} {cell} has={(id, job) => id !== 'next' || job.next_run_at !== null} none="Define pre-deploy and cron jobs under a service's x-muster.jobs in the Compose file." />
  {/if}
  <Section title="Runs"><TaskTable kind={JOB_KINDS} caption="Job runs" none="No runs yet" /></Section>
  <AsCommand command="muster jobs list" call={curl(window.location.origin, `${api.base}/jobs`)} more={[{ name: 'runs', text: 'muster jobs history' }]} />
</div>

{#if oneOff}<RunCommand onclose={() => (oneOff = false)} />{/if}

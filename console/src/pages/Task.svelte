<!-- One build or job run: its result, its live log, and cancelling it. -->
<script lang="ts">
  import Age from '../components/Age.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import ConfirmButton from '../components/ConfirmButton.svelte';
  import Fault from '../components/Fault.svelte';
  import KeyValues, { type Fact } from '../components/KeyValues.svelte';
  import NotFound from '../components/NotFound.svelte';
  import Notice from '../components/Notice.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import Prose from '../components/Prose.svelte';
  import Section from '../components/Section.svelte';
  import TaskOutput from '../components/TaskOutput.svelte';
  import { api } from '../lib/api';
  import { clock } from '../lib/clock.svelte';
  import { serviceHref } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl, shellQuote } from '../lib/shell';
  import { markOf } from '../lib/states';
  import { duration, KIND_NAMES, taskName, taskPath, tasks } from '../lib/tasks';
  import { oneLine, visible } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  const { id }: { id: string } = $props();
  const watched = new Watched(() => tasks.get(id));
  $effect(() => watched.follow('projects'));
  const task = $derived(watched.value);
  const noun = $derived(task?.kind === 'build' ? 'build' : 'job');
  const mark = $derived(task && markOf('task', task.cancelling ? 'cancelling' : task.state));
  const title = $derived(task ? `${KIND_NAMES[task.kind]} ${taskName(task)}` : 'Task');
  const role = $derived(session.whyNot('operator'));
  const facts = $derived<Fact[]>(task ? [
    { name: 'Service', value: service },
    { name: 'Host', value: task.host },
    { name: 'Created', value: created },
    { name: 'Duration', value: duration(task, clock.now) },
    { name: 'Command', value: task.command?.map((word) => (/^-[\w-]*$/.test(word) ? word : shellQuote(word))).join(' ') ?? null, code: true },
    { name: 'Exit code', value: task.exit_code },
    { name: 'Image', value: task.image, code: true },
    { name: 'ID', value: task.id, code: true },
  ].filter(({ value }) => value !== null) : []);
</script>

{#snippet service()}{#if task}<a href={serviceHref(task.project, task.service)}>{task.project}/{task.service}</a>{/if}{/snippet}
{#snippet created()}{#if task}<Age time={task.created_at} /> by {oneLine(task.created_by, 60)}{/if}{/snippet}

<svelte:head><title>{title} · Muster</title></svelte:head>

<div class="page">
  {#if watched.error?.status === 404}
    <NotFound what="Build or job" back={['/jobs', 'jobs']} />
  {:else}
    <PageTitle {title} summary={mark?.word} tone={mark?.tone} crumbs={task ? [[`/${noun}s`, noun === 'build' ? 'Builds' : 'Jobs']] : []}>
      <ConfirmButton
        label="Cancel {noun}" look="danger" why={role} offered={task !== null && !task.finished_at && !task.cancelling}
        title="Cancel this {noun}?" action="Cancel {noun}" danger command="muster {noun}s cancel {shellQuote(id)}" act={() => tasks.cancel(id).finally(() => watched.soon())}>
        <p>{noun === 'build' ? 'The build stops. Running services are not affected.' : 'Its container is stopped. A deployment that waits for this job fails.'}</p>
      </ConfirmButton>
    </PageTitle>
    <Fault what="Could not load the task" error={watched.error} />
    {#if task}
      {#if task.error}<Notice tone={['cancelled', 'skipped'].includes(task.state) ? 'info' : 'bad'} title="The {noun} did not succeed"><bdi><Prose text={visible(task.error)} /></bdi></Notice>{/if}
      <KeyValues {facts} />
      <Section title="Log">{#if role}<p class="muted small">{role}</p>{:else}<TaskOutput {id} oncomplete={() => watched.soon()} />{/if}</Section>
      <AsCommand command="muster {noun}s logs {shellQuote(id)} --follow" call={curl(window.location.origin, `${api.base}${taskPath(id)}/log`)} />
    {/if}
  {/if}
</div>

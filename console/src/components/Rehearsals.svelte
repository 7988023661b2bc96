<!-- The latest rehearsals of a project, with their durations and the log of a failure. Empty if there are none. -->
<script lang="ts">
  import { rehearsals, STEP_NAMES } from '../lib/rehearsals';
  import { deploymentHref } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { Submission } from '../lib/submission.svelte';
  import { taskPath } from '../lib/tasks';
  import { oneLine, visible } from '../lib/text';
  import { span } from '../lib/time';
  import { Watched } from '../lib/watched.svelte';
  import ActButton from './ActButton.svelte';
  import Age from './Age.svelte';
  import Fault from './Fault.svelte';
  import Prose from './Prose.svelte';
  import Section from './Section.svelte';
  import StatusMark from './StatusMark.svelte';

  const { project, limit = 3 }: { project: string; limit?: number } = $props();
  const watched = new Watched(() => rehearsals.list(project));
  $effect(() => watched.follow(['projects', project]));
  const shown = $derived(watched.value?.slice(0, limit) ?? []);
  const cancelling = new Submission();

  const cancel = (id: string) => cancelling.run(() => rehearsals.cancel(project, id).finally(() => watched.now()));
</script>

<Fault what="Could not load rehearsals" error={watched.error} />
{#if shown.length > 0}
  <Section title="Rehearsals">
    <Fault what="Could not cancel the rehearsal" error={cancelling.error} />
    {#each shown as rehearsal (rehearsal.id)}
      <article>
        <div class="actions">
          <StatusMark kind="task" word={rehearsal.state === 'passed' ? 'succeeded' : rehearsal.state} text={rehearsal.state} />
          <span>{rehearsal.services.join(', ')}</span>
          <span class="muted"><Age time={rehearsal.created_at} /> by <bdi>{oneLine(rehearsal.created_by, 60)}</bdi></span>
          {#if rehearsal.deployment}<a href={deploymentHref(rehearsal.deployment)}>Deployment {rehearsal.deployment}</a>{/if}
          {#if rehearsal.state === 'running'}<ActButton look="plain" why={session.whyNot('operator')} onclick={() => cancel(rehearsal.id)}>Cancel rehearsal</ActButton>{/if}
        </div>
        <p class="muted small">{rehearsal.steps.map(({ name, duration_ms }) => `${STEP_NAMES[name]} ${duration_ms === null ? '…' : span(duration_ms)}`).join(' · ')}</p>
        {#each rehearsal.jobs as job (job.task)}<p class="small"><a href={taskPath(job.task)}>Job {job.name}</a>: {job.state} after {span(job.duration_ms)}</p>{/each}
        {#each rehearsal.notes as note, at (at)}<p class="muted small"><bdi><Prose text={oneLine(note, 1000)} /></bdi></p>{/each}
        {#if rehearsal.error}<pre>{visible(rehearsal.error)}</pre>{/if}
      </article>
    {/each}
  </Section>
{/if}

<style>
  article { display: grid; gap: var(--u1); grid-template-columns: minmax(0, 1fr); padding-bottom: var(--u3); font-size: var(--size); }
  pre { white-space: pre-wrap; overflow-wrap: anywhere; }
</style>

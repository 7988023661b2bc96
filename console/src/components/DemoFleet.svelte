<!-- The demo of `muster dev`: its simulated agents by revision, one agent's pipelines, and the button that rolls out a bad revision. -->
<script lang="ts" module>
  import type { Assignment } from '../lib/api';

  /** The response of GET /dev/demo, which is not part of the published API. */
  export interface Demo {
    agents: number;
    assignment: Assignment | null;
    draft: string;
    app: { project: string; simulated: boolean; deployed: boolean } | null;
  }
</script>

<script lang="ts">
  import { api } from '../lib/api';
  import { assignments } from '../lib/assignments';
  import type { Schema } from '../lib/openapi';
  import { editHref, type Graph } from '../lib/pipelines';
  import { agentHref, assignmentHref, router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { Submission } from '../lib/submission.svelte';
  import { count, number, oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import ActButton from './ActButton.svelte';
  import DemoTours from './DemoTours.svelte';
  import Fault from './Fault.svelte';
  import PipelineGraph from './PipelineGraph.svelte';
  import Prose from './Prose.svelte';

  type Agent = Schema['AssignedAgent'];
  /** The agent whose pipelines are drawn. It stays after a rollback, to show the recovery. */
  let followed: Agent | undefined;
  const isUpdated = (agent: Agent, { revision, settled_revision }: Assignment): boolean => revision !== settled_revision && agent.revision === revision;

  const watched = new Watched(async () => {
    const { agents: size, assignment, draft, app } = await api.get<Demo>('/dev/demo');
    const agents = assignment ? (await assignments.agents(assignment.id, '')).items.toSorted((a, b) => (a.host ?? '').localeCompare(b.host ?? '')) : [];
    followed = agents.find((agent) => assignment && isUpdated(agent, assignment)) ?? agents.find(({ instance_uid }) => instance_uid === followed?.instance_uid) ?? agents[0];
    const graph = followed ? await api.get<Graph>(`/agents/${followed.instance_uid}/pipelines`) : null;
    return { size, assignment, agents, agent: followed, graph, draft, app };
  }, { gapMs: 500, repeatMs: 1000 });
  $effect(() => watched.follow('assignments'));

  const starting = new Submission();
  const rolling = $derived(['rolling', 'rolling back'].includes(watched.value?.assignment?.state ?? ''));
  const start = () => starting.run(() => api.write('POST', '/dev/demo/bad-rollout').finally(() => watched.now()));

  function toneOf(agent: Agent, assignment: Assignment): string {
    if (agent.connection !== 'connected') return 'idle';
    if (agent.state === 'failed' || agent.state === 'drifted') return 'bad';
    return isUpdated(agent, assignment) ? 'info' : 'ok';
  }
</script>

<Fault what="Could not load the demo" error={watched.error} />
{#if watched.value}
  {@const { size, assignment, agents, agent, graph, draft, app } = watched.value}
  <section class="panel" aria-label="Demo">
    <header>
      <div role="status">
        {#if assignment && rolling}
          <h2>Revision {assignment.revision} {assignment.state === 'rolling' ? `is on ${number(assignment.progress.released)} of ${count(agents.length, 'simulated Collector')}` : 'is rolling back'}</h2>
          <p>The gates compare what these agents deliver with what they delivered before. The others wait.</p>
        {:else if assignment?.state === 'rolled back'}
          <h2>Revision {assignment.revision} was rolled back automatically</h2>
          <p>
            It reached {number(assignment.stage?.reverted ?? 0)} of {count(agents.length, 'simulated Collector')}.
            {#if assignment.pause}<bdi>{oneLine(assignment.pause.host ?? 'An agent')}</bdi> failed a gate: <bdi><Prose text={oneLine(assignment.pause.text)} /></bdi>.{/if}
            <a href={assignmentHref(assignment.id)}>See the rollout</a>
          </p>
        {:else}
          <h2>Try to break {count(size, 'simulated Collector')}</h2>
          <p>The bad revision sends traces to a host that does not exist. The traffic is made up; OpAMP, the rollout and its gates are real.</p>
        {/if}
      </div>
      <ActButton look="primary" why={session.whyNot('operator')} busy={starting.busy || rolling} onclick={start}>Roll out a bad revision</ActButton>
    </header>
    <Fault what="Could not start the rollout" error={starting.error} />
    {#if assignment && agents.length > 0}
      <figure>
        <div class="agents" aria-hidden="true">
          {#each agents as one (one.instance_uid)}<span class="tone-{toneOf(one, assignment)}" title="{oneLine(one.host ?? '')}: {one.connection}, {one.state}">{one.revision ?? ''}</span>{/each}
        </div>
        <figcaption>Each square is an agent, with its revision of <a href={assignmentHref(assignment.id)}>{assignment.config}</a></figcaption>
      </figure>
    {/if}
    {#if agent && graph?.pipelines.length}
      <figure>
        <PipelineGraph pipelines={graph.pipelines} onopen={assignment ? (node) => router.go(editHref(assignment.config, node)) : undefined} />
        <figcaption>Live pipelines of <a href={agentHref(agent.instance_uid)}><bdi>{oneLine(agent.host ?? agent.instance_uid)}</bdi></a></figcaption>
      </figure>
    {/if}
  </section>
  <DemoTours {app} {draft} config={assignment?.config} uid={agents.find((one) => one.revision === assignment?.settled_revision)?.instance_uid} />
{/if}

<style>
  section { display: grid; grid-template-columns: minmax(0, 1fr); gap: var(--u4); padding: 20px var(--u6); }
  header { display: flex; flex-wrap: wrap; align-items: flex-start; gap: var(--u3) var(--u6); }
  header > div { flex: 1 1 400px; min-width: 0; overflow-wrap: anywhere; }
  h2 { margin-bottom: var(--u1); font-size: 20px; line-height: 28px; }
  figcaption { padding-top: 6px; color: var(--text-muted); font-size: var(--size); }
  .agents { display: grid; grid-template-columns: repeat(36, minmax(0, 1fr)); gap: 3px; }
  .agents span { display: grid; place-items: center; height: 28px; border-radius: 6px; background: var(--tone-bg); box-shadow: inset 0 -3px var(--tone-fill); color: var(--tone); font-size: var(--size-small); font-weight: 600; transition: background 0.4s; }
  .agents .tone-info { background: var(--tone); box-shadow: none; color: var(--bg); }
  @media (max-width: 900px) {
    .agents { grid-template-columns: repeat(12, minmax(0, 1fr)); }
  }
  @media (max-width: 640px) {
    section { padding: var(--u3) var(--u2); }
  }
</style>

<!-- The labels of one agent: shown, and edited as lines of key=value. -->
<script lang="ts">
  import { api, type AgentDetail, type Versioned } from '../lib/api';
  import { labelCommand, readLabels } from '../lib/bulk';
  import { agentName } from '../lib/sentence';
  import { session } from '../lib/session.svelte';
  import { Submission } from '../lib/submission.svelte';
  import { oneLine } from '../lib/text';
  import ActButton from './ActButton.svelte';
  import Fault from './Fault.svelte';
  import PlanDialog from './PlanDialog.svelte';

  const { agent, ondone }: { agent: AgentDetail; ondone: () => void } = $props();
  const labels = $derived(Object.entries(agent.labels ?? {}));
  /** The labels that the dialog began with. */
  let editing = $state.raw<Versioned<{ labels: Record<string, string> }> | null>(null);
  const opening = new Submission();
  const path = $derived(`/agents/${encodeURIComponent(agent.instance_uid)}/labels`);
  let text = $state('');
  const name = $derived(oneLine(agent.name ?? agent.instance_uid, 40));
  const read = $derived(readLabels(text));
  const command = $derived(read.fault ? null : labelCommand(agent.instance_uid, agent.labels ?? {}, read.labels));
  const change = $derived({ agents: [agent.instance_uid], set: read.labels, remove: labels.map(([key]) => key).filter((key) => !(key in read.labels)) });

  async function edit(): Promise<void> {
    editing = await api.versioned<{ labels: Record<string, string> }>(path);
    text = Object.entries(editing.labels).map((pair) => pair.join('=')).join('\n');
  }

  const save = () => api.write('PUT', path, { labels: read.labels }, editing?.etag).then(ondone);
</script>

<div class="labels">
  {#each labels as [key, value] (key)}<a class="label" href="/agents?selector={encodeURIComponent(`${key}=${value}`)}"><bdi>{oneLine(`${key}=${value}`)}</bdi></a>
  {:else}<span class="muted small">No labels.</span>{/each}
  <ActButton look="plain" why={session.whyNot('operator')} onclick={() => opening.run(edit)}>Edit labels</ActButton>
</div>
<Fault what="Could not load the labels" error={opening.error} />

{#if editing}
  <PlanDialog request={command ? { method: 'POST', path: '/labels/preview', body: change } : null} title="Labels of {agentName(agent)}" action="Save labels of {name}" why={read.fault} {command} act={save} onclose={() => (editing = null)}>
    <label>One key=value per line <textarea class="field mono" rows="5" bind:value={text} spellcheck="false"></textarea></label>
  </PlanDialog>
{/if}

<style>
  .labels { display: flex; flex-wrap: wrap; align-items: center; gap: var(--u1) var(--u2); font-size: var(--size); }
  .label { padding: 0 6px; border: 1px solid var(--line-strong); border-radius: 5px; background: var(--bg); color: var(--text); text-decoration: none; font-size: var(--size-small); overflow-wrap: anywhere; }
</style>

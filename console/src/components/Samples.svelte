<!-- An agent's samples: taking one, its sources and records, and the edits that are made from them. A link from the
     Usage page names a source, whose edits become a layer. -->
<script lang="ts">
  import { api, asApiError } from '../lib/api';
  import { clock } from '../lib/clock.svelte';
  import type { Graph } from '../lib/pipelines';
  import type { Edit } from '../lib/record-edits';
  import { router } from '../lib/router.svelte';
  import { nounOf, samples, type TelemetryRecord } from '../lib/samples';
  import { session } from '../lib/session.svelte';
  import { isOfSource, layerName, readSource, sourceTraits } from '../lib/source-edits';
  import { Submission } from '../lib/submission.svelte';
  import { bytes, count, oneLine } from '../lib/text';
  import { absolute, ago } from '../lib/time';
  import { Watched } from '../lib/watched.svelte';
  import CaptureDialog from './CaptureDialog.svelte';
  import Fault from './Fault.svelte';
  import MatchForm from './MatchForm.svelte';
  import Notice from './Notice.svelte';
  import Prose from './Prose.svelte';
  import RecordDialog from './RecordDialog.svelte';
  import RecordEdits from './RecordEdits.svelte';
  import SampleRecords from './SampleRecords.svelte';
  import Section from './Section.svelte';

  /** `version` is the Collector's. */
  const props: { uid: string; version: string } = $props();
  // A prop is read again whenever the agent refreshes. A derived value changes only if it differs.
  const uid = $derived(props.uid);
  const version = $derived(props.version);
  const why = session.whyNot('operator');
  const list = new Watched(() => samples.list(uid));
  if (!why) void list.now();
  const source = readSource(router.search);
  const graph = new Watched(() => api.get<Graph>(`/agents/${encodeURIComponent(uid)}/pipelines`));
  if (!why && source) void graph.now();
  const pipelines = $derived(graph.value?.pipelines.filter(({ signal }) => signal === source?.signal).map(({ name }) => name) ?? []);
  let chosenPipeline = $derived(pipelines[0]);
  let picked = $state('');
  let capturing = $state(false);
  let notes = $state.raw<string[]>([]);
  const changing = new Submission();
  let record = $state.raw<TelemetryRecord | null>(null);
  let edits = $state.raw<{ pipeline: string; edit: Edit }[]>([]);
  const offered = $derived(list.value?.items.filter(({ pipeline }) => !source || pipeline === chosenPipeline) ?? []);
  const sample = $derived(offered.find(({ id }) => id === picked) ?? offered[0]);
  const id = $derived(sample?.id);
  const content = $derived(id ? samples.get(uid, id) : null);
  const current = $derived(source ? chosenPipeline : sample?.pipeline);
  const own = $derived(edits.filter(({ pipeline }) => pipeline === current));

  function add(edit: Edit): void {
    if (current) edits = [...edits, { pipeline: current, edit }];
    record = null;
  }

  const change = (request: () => Promise<unknown>) => changing.run(() => request().finally(() => list.now()));
</script>

{#if why}<Notice title="Samples hold real telemetry."><Prose text={why} /></Notice>
{:else}
  <div class="actions">
    <button type="button" class="button" class:primary={!sample && own.length === 0} onclick={() => (capturing = true)}>Take a sample</button>
    {#if sample}
      {@const { id, expires_at } = sample}
      <select class="field" aria-label="Sample" value={id} onchange={(event) => (picked = event.currentTarget.value)}>
        {#each offered as one (one.id)}<option value={one.id}>{oneLine(one.pipeline, 60)}, {count(one.records, nounOf(one.signal))}, {ago(one.taken_at, clock.now)}</option>{/each}
      </select>
      <button type="button" class="button plain" onclick={() => change(() => samples.save(uid, id, Boolean(expires_at)))}>{expires_at ? 'Save' : 'Stop saving'}</button>
      <a class="button plain" href={samples.downloadHref(uid, id)} download="sample.jsonl">Download</a>
      <button type="button" class="button plain danger" onclick={() => change(() => samples.remove(uid, id))}>Delete</button>
      <span class="muted small">{bytes(sample.bytes)}, {expires_at ? `kept until ${absolute(expires_at)}` : 'saved'}</span>
    {/if}
  </div>
  <Fault what="Could not load the samples" error={list.error} />
  <Fault what="Action failed" error={changing.error} />
  {#each notes as note, at (at)}<p class="muted small"><bdi><Prose text={oneLine(note, 400)} /></bdi></p>{/each}
  <Fault what="Could not load the pipelines" error={graph.error} />
  {#if source && graph.value}
    <Section title="Reduce {oneLine(source.name, 80)}" aside="in the layer {layerName(source)}">
      <div class="form">
        {#if pipelines.length > 1}<label class="pipeline">Pipeline <select class="field" bind:value={chosenPipeline}>{#each pipelines as name (name)}<option value={name}>{oneLine(name, 60)}</option>{/each}</select></label>{/if}
        {#if pipelines.length === 0}<p class="muted">This agent has no pipeline for {source.signal}.</p>
        {:else}<MatchForm legend="The {nounOf(source.signal)}s to reduce" drop="Drop them" traits={sourceTraits(source)} signal={source.signal} primary={Boolean(sample) && own.length === 0} onedit={add} />{/if}
      </div>
    </Section>
  {/if}
  {#if current && own.length > 0}
    {#key current}
      <RecordEdits {uid} {version} {source} sample={id} pipeline={current} edits={own.map(({ edit }) => edit)} onundo={() => (edits = edits.filter((one) => one !== own.at(-1)))} />
    {/key}
  {/if}
  {#if content}
    {#await content}<p class="muted" role="status">Loading the sample</p>
    {:then { records, volume }}<SampleRecords {records} {volume} subject={source} onpick={(chosen) => (record = chosen)} />
    {:catch cause}<Fault what="Could not load the sample" error={asApiError(cause)} />{/await}
  {:else if list.value && !source}
    <p class="muted">A sample shows real records as they enter a pipeline. From a record you can drop, redact or parse others like it, and see the result before it ships.</p>
  {/if}
{/if}

{#if capturing}
  <CaptureDialog {uid} pipeline={source ? current : undefined} ondone={(taken) => ((notes = taken.notes), (picked = taken.items[0]?.id ?? picked), list.now())} onclose={() => (capturing = false)} />
{:else if record}
  <RecordDialog {record} traits={source && isOfSource(record, source) ? sourceTraits({ ...source, severity: '' }) : []} onedit={add} onclose={() => (record = null)} />
{/if}

<style>
  select { max-width: 100%; }
  .pipeline { justify-items: start; font-size: var(--size); }
</style>

<!-- The edits made from records, applied to the configuration that defines their pipeline or to a source's layer: what
     they change in its text and in the data, and the way to a rollout. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { asApiError } from '../lib/api';
  import { configs } from '../lib/configs';
  import { keepDraft } from '../lib/drafts';
  import { layerTarget, pipelineTarget, saveEdits } from '../lib/edit-target';
  import { applyEdit, describeEdit, type Edit } from '../lib/record-edits';
  import { configHref, router } from '../lib/router.svelte';
  import { samples } from '../lib/samples';
  import { layerName, type Source } from '../lib/source-edits';
  import { Submission } from '../lib/submission.svelte';
  import { oneLine } from '../lib/text';
  import DataDiff from './DataDiff.svelte';
  import DiffView from './DiffView.svelte';
  import Fault from './Fault.svelte';
  import Notice from './Notice.svelte';
  import Prose from './Prose.svelte';
  import Section from './Section.svelte';

  interface Props {
    uid: string;
    version: string;
    /** Without one, the change is not previewed. */
    sample: string | undefined;
    /** Writes the edits to this source's layer. */
    source: Source | null;
    pipeline: string;
    edits: Edit[];
    onundo: () => void;
  }
  const { uid, version, sample, source, pipeline, edits, onundo }: Props = $props();
  const saving = new Submission();
  const message = $derived(oneLine(`${pipeline}: ${edits.map(describeEdit).join(', ')}`, 400));

  const layer = untrack(() => (source ? layerName(source) : ''));
  const target = untrack(() => (source ? layerTarget(uid, pipeline, layer, source.selector) : pipelineTarget(uid, pipeline)));

  async function draftOf(all: Edit[], id: string | undefined) {
    const base = await target;
    const files = all.reduce((draft, edit) => applyEdit(draft, pipeline, edit, version, layer), base.files);
    const diff = await configs.diffFiles(base.stored.length > 0 ? base.stored : files.map(({ name }) => ({ name, body: '' })), files);
    return { base, files, diff, data: id ? samples.preview(uid, base.revision === null ? undefined : base.config, files, [id]) : null };
  }
  const draft = $derived(draftOf(edits, sample));
  type Draft = Awaited<typeof draft>;

  const save = ({ base, files }: Draft) => saving.run(async () => router.go(base.rolloutHref(await saveEdits(base, message, files))));

  function openEditor({ base, files }: Draft): void {
    keepDraft(base.config, { files, message, basedOn: base.latest, name: base.config, description: '', at: new Date().toISOString() });
    router.go(`${configHref(base.config)}/edit`);
  }
</script>

<Section title="Your changes" aside={message}>
  <div class="changes">
    {#await draft}<p class="muted" role="status">Writing the change</p>
    {:then ready}
      {@const { base, diff, data } = ready}
      {#if base.base !== null && base.base !== base.revision}<Notice tone="warn" title="These changes build on revision {base.base} of {base.config}, which the agent is about to get. The preview includes it." />{/if}
      {#if base.latest !== null && base.latest !== base.base}<Notice title="Revision {base.latest} of {base.config} is not rolled out to this agent, so these changes leave it out." />{/if}
      {#await data}<p class="muted" role="status">Replaying the sample on the agent</p>
      {:then result}{#if result}<DataDiff diff={result} />{:else}<p class="muted">Take a sample to see the effect on real records first. Without one, the rollout stops at the first dropped records, other than debug logs, until you accept the loss.</p>{/if}
      {:catch cause}<Fault what="Could not preview the change" error={asApiError(cause)} />{/await}
      <details open={!data}><summary>{base.base === null ? 'The new layer' : 'Changes to'} {base.config}</summary><DiffView {diff} label="Changes to" /></details>
      <Fault what="Could not save" error={saving.error} />
      <div class="actions">
        <button type="button" class="button primary" disabled={saving.busy} onclick={() => save(ready)}>Save and roll out</button>
        {#if base.latest !== null}<button type="button" class="button" onclick={() => openEditor(ready)}>Open in the editor</button>{/if}
        <button type="button" class="button plain" onclick={onundo}>Undo</button>
      </div>
    {:catch cause}
      <Notice tone="bad" title="Could not write the change."><bdi><Prose text={oneLine(cause instanceof Error ? cause.message : String(cause), 400)} /></bdi></Notice>
      <p><button type="button" class="button" onclick={onundo}>Undo</button></p>
    {/await}
  </div>
</Section>

<style>
  .changes { display: grid; gap: var(--u3); grid-template-columns: minmax(0, 1fr); }
</style>

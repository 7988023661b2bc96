<!-- Samples a simulated Collector's logs, and shows the data diff of the demo's draft. -->
<script lang="ts">
  import { asApiError } from '../lib/api';
  import { samples, type DataDiff as Diff } from '../lib/samples';
  import CodeView from './CodeView.svelte';
  import DataDiff from './DataDiff.svelte';
  import Fault from './Fault.svelte';
  import Section from './Section.svelte';

  const { uid, config, draft }: { uid: string; config: string; draft: string } = $props();
  /** The made-up logs repeat after this many. */
  const RECORDS = 14;

  async function preview(): Promise<Diff> {
    const ids = (await samples.take(uid, { pipeline: 'logs', records: RECORDS })).items.map(({ id }) => id);
    return samples.preview(uid, config, [{ name: 'collector.yaml', body: draft }], ids);
  }
</script>

<Section title="Preview">
  {#await preview()}<p class="muted" role="status">Replaying a sample of the logs</p>
  {:then diff}
    <div class="form" {@attach (node) => node.scrollIntoView()}>
      <p>The filter for <code>/health</code> also drops an error of <code>/health-foods</code>. No agent has received this draft.</p>
      <DataDiff {diff} />
      <CodeView text={draft.slice(draft.indexOf('processors:'), draft.indexOf('exporters:'))} name="processors of the draft" numbers={false} />
    </div>
  {:catch cause}<Fault what="Could not preview the draft" error={asApiError(cause)} />{/await}
</Section>

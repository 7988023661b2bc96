<!-- Changes the app's port, service and commands in a Git source, and removes databases and volumes that it adds to each commit. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { appOf, formOf } from '../lib/apps';
  import { sources, type Source } from '../lib/sources';
  import { visible } from '../lib/text';
  import AppFields from './AppFields.svelte';
  import BuildFields from './BuildFields.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';

  const { source, ondone, onclose }: { source: Source; ondone: () => void; onclose: () => void } = $props();
  let form = $state(untrack(() => formOf(source.app)));
  const databases = untrack(() => source.app?.databases ?? []);
  const paths = untrack(() => source.volumes ?? []);
  const { name, settings, etag } = untrack(() => source);
  let volumes = $state([...paths]);

  async function save(): Promise<void> {
    await sources.set(name, { settings, app: appOf(form), volumes }, etag);
    ondone();
  }
</script>

<ConfirmDialog title="App settings" action="Save and deploy" act={save} {onclose}>
  <AppFields bind:form offered={databases} />
  {#each paths as path (path)}<label><input type="checkbox" value={path} bind:group={volumes} /> <bdi>Volume at {visible(path)}</bdi></label>{/each}
  <label>App service <input class="field" bind:value={form.service} placeholder="web, or the only one that is built" autocapitalize="none" /></label>
  <BuildFields bind:form />
  {#if databases.length + paths.length > 0}<p class="muted">Removing a database or a volume waits for approval, and keeps its data.</p>{/if}
</ConfirmDialog>

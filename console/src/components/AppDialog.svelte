<!-- Changes the databases and the port that a Git source adds to each commit. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { appOf, formOf } from '../lib/apps';
  import { sources, type Source } from '../lib/sources';
  import AppFields from './AppFields.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';

  const { source, ondone, onclose }: { source: Source; ondone: () => void; onclose: () => void } = $props();
  let form = $state(untrack(() => formOf(source.app)));

  async function save(): Promise<void> {
    await sources.set(source.name, { settings: source.settings, app: appOf(form) });
    ondone();
  }
</script>

<ConfirmDialog title="Database and port" action="Save and deploy" act={save} {onclose}>
  <div class="form">
    <AppFields bind:form />
    <label>App service <input class="field" bind:value={form.service} placeholder="web, or the only one that is built" autocapitalize="none" /></label>
  </div>
  <p class="muted">Removing a database waits for approval, and keeps its volume.</p>
</ConfirmDialog>

<!-- Edits the variables of a project's previews. It only saves them: the server deploys each preview again. -->
<script lang="ts">
  import { VariablesForm } from '../lib/parsed-variables.svelte';
  import { previews } from '../lib/previews';
  import { valuesOf } from '../lib/variables';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Fault from './Fault.svelte';
  import VariablesField from './VariablesField.svelte';

  const { project, onclose }: { project: string; onclose: () => void } = $props();
  const form = new VariablesForm(async () => {
    const list = await previews.variables(project);
    return { own: valuesOf(list), shown: valuesOf(list), version: list.etag };
  });
  const { stored, changes, description, why } = $derived(form);
</script>

<ConfirmDialog title="Edit the variables of previews" action="Save variables" {why} act={() => previews.changeVariables(project, changes, stored?.version)} {onclose}>
  <Fault what="Could not load variables" error={form.loading.error} />
  {#if stored}
    <VariablesField bind:text={form.text} error={form.parsed.current?.error ?? null} rows={10} />
    <p class="muted">The code of every preview can read them, so use test credentials.</p>
    {#if description}<p><strong>Changes:</strong> {description}. Running previews get them too.</p>{/if}
  {/if}
</ConfirmDialog>

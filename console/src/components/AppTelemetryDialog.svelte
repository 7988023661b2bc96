<!-- Edits the app telemetry settings. Header values cannot be read back, so the headers are kept or replaced together. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { setAppTelemetry, type AppTelemetry } from '../lib/app-telemetry';
  import { oneLine } from '../lib/text';
  import ConfirmDialog from './ConfirmDialog.svelte';

  const { settings, ondone, onclose }: { settings: AppTelemetry; ondone: () => Promise<void>; onclose: () => void } = $props();
  const old = untrack(() => settings);
  const form = $state({ endpoint: old.endpoint ?? '', image: old.image, executable: old.executable });
  const headers = $state(old.headers.map((name) => ({ name, value: '' })));
  let keepHeaders = $state(old.headers.length > 0);
  let newToken = $state(old.endpoint === null);
  const names = $derived(keepHeaders ? [] : headers.map(({ name }) => name.trim().toLowerCase()).filter(Boolean));

  async function save(): Promise<void> {
    await setAppTelemetry({ ...form, headers: keepHeaders ? null : Object.fromEntries(headers.map(({ name, value }) => [name.trim(), value])) }, newToken, old.etag);
    await ondone();
  }
</script>

<ConfirmDialog title="Telemetry backend" action="Save settings" why={new Set(names).size < names.length ? 'Two headers have the same name.' : null} act={save} {onclose}>
  <label>OTLP/HTTP endpoint <input class="field" type="url" required bind:value={form.endpoint} placeholder="https://otlp.example.com" /></label>
  {#if old.headers.length > 0}<label><input type="checkbox" bind:checked={keepHeaders} /> Keep the stored headers ({oneLine(old.headers.join(', '))})</label>{/if}
  {#if !keepHeaders}
    {#each headers as header, index (header)}
      <div class="header">
        <label>Header <input class="field" required bind:value={header.name} placeholder="x-api-key" autocomplete="off" spellcheck="false" /></label>
        <label>Value <input class="field" type="password" required bind:value={header.value} autocomplete="new-password" /></label>
        <button type="button" class="button plain" aria-label="Remove header {index + 1}" onclick={() => headers.splice(index, 1)}>Remove</button>
      </div>
    {/each}
    <div><button type="button" class="button" onclick={() => headers.push({ name: '', value: '' })}>Add header</button></div>
  {/if}
  <label>Collector image <input class="field" required bind:value={form.image} spellcheck="false" /></label>
  <label>Executable in the image <input class="field" required bind:value={form.executable} spellcheck="false" /></label>
  {#if old.endpoint !== null}<label><input type="checkbox" bind:checked={newToken} /> Create another enrolment token for the Collectors</label>{/if}
  <p class="muted">{old.endpoint === null ? 'This also creates an enrolment token for the Collectors.' : 'A project takes changed settings at its next deployment.'}</p>
</ConfirmDialog>

<style>
  .header { display: grid; grid-template-columns: repeat(2, minmax(0, 1fr)) auto; align-items: end; gap: var(--u2); }
</style>

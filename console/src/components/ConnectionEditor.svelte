<!-- Creates connection settings, or saves a new revision of them. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { CREATE } from '../lib/api';
  import { destinationForm, FIELDS, fromForm, TITLES, toForm, type DestinationForm, type Field } from '../lib/connection-form';
  import { connections, KINDS, type ConnectionKind, type ConnectionProfile } from '../lib/connections';
  import ConfirmDialog from './ConfirmDialog.svelte';

  interface Props {
    existing?: ConnectionProfile;
    ondone: (name: string) => unknown;
    onclose: () => void;
  }
  const { existing, ondone, onclose }: Props = $props();
  const initial = untrack(() => ({ name: '', kind: 'telemetry' as ConnectionKind, settings: {}, ...existing }));
  let name = $state(initial.name);
  let kind = $state(initial.kind);
  let forms = $state(toForm(initial.kind, initial.settings));
  const fields = (form: DestinationForm, advanced: boolean): Field[] => FIELDS.filter(({ path, only = kind }) => (only === kind || (kind === 'telemetry' && only === form.name)) && path.includes('.') === advanced);

  function changeKind(next: ConnectionKind): void {
    [kind, forms] = [next, toForm(next)];
  }

  function endpointExample(destination: string): string {
    if (kind === 'telemetry') return `https://otlp.example.net:4318/v1/${destination.slice('own_'.length)}`;
    return kind === 'opamp' ? 'wss://muster.example.net:4320/v1/opamp' : '';
  }

  async function save(): Promise<void> {
    await connections.save(name, fromForm(kind, forms), existing ? initial.etag : CREATE);
    await ondone(name);
  }
</script>

{#snippet input(form: DestinationForm, { path, label, type, example }: Field)}
  {@const secret = type === 'pairs' || path === 'certificate.private_key' ? '' : null}
  {#if type === 'flag'}
    <label><input type="checkbox" bind:checked={() => form.values[path] !== '', (on) => (form.values[path] = on ? 'true' : '')} /> {label}</label>
  {:else if type === 'text' || type === 'number'}
    <label>{label}
      <input class="field" pattern={type === 'number' ? '[0-9]+' : null} placeholder={path === 'endpoint' ? endpointExample(form.name) : example} data-secret={secret} bind:value={form.values[path]} />
    </label>
  {:else}<label>{label} <textarea class="field mono" rows="2" spellcheck="false" placeholder={example} data-secret={secret} bind:value={form.values[path]}></textarea></label>{/if}
{/snippet}

<ConfirmDialog title={existing ? `Edit ${name}` : 'New connection settings'} action="Save" act={save} {onclose}>
  {#if !existing}
    <label>Name <input class="field" required bind:value={name} /></label>
    <label>Kind
      <select class="field" bind:value={() => kind, changeKind}>{#each Object.entries(KINDS) as [value, label] (value)}<option {value}>{label}</option>{/each}</select>
    </label>
  {/if}
  {#each forms as form, index (form)}
    <fieldset class="form">
      <legend>{kind === 'other' ? `Destination ${index + 1}` : TITLES[form.name]}</legend>
      {#if kind === 'other'}<label>Destination name <input class="field" bind:value={form.name} /></label>{/if}
      {#each fields(form, false) as field (field.path)}{@render input(form, field)}{/each}
      <details>
        <summary>TLS, client certificate and proxy</summary>
        <div class="form">{#each fields(form, true) as field (field.path)}{@render input(form, field)}{/each}</div>
      </details>
    </fieldset>
  {/each}
  {#if kind === 'other'}<p><button type="button" class="button" onclick={() => forms.push(destinationForm(''))}>Add destination</button></p>{/if}
  <p class="muted">Blank destinations are omitted. Write credentials as <code>$&lbrace;secret:NAME}</code>. Saving does not start a rollout.</p>
</ConfirmDialog>

<style>
  fieldset { min-width: 0; margin: 0; border: 1px solid var(--line); border-radius: var(--radius); }
  legend { font-weight: 600; }
</style>

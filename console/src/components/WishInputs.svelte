<!-- What a Compose file wants beside itself: values of its variables, files that it names, secrets that are not set yet.
     Values stay on this page and go out with the plan and the deployment only. -->
<script lang="ts">
  import { asApiError, type ApiError } from '../lib/api';
  import { services } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { count, number, oneLine } from '../lib/text';
  import type { Given, Missing } from '../lib/wish';
  import ActButton from './ActButton.svelte';
  import Fault from './Fault.svelte';

  interface Props {
    project: string;
    /** Variables that the file uses or the server asks for. */
    variables: string[];
    missing: Missing;
    given: Given;
    /** Variables that keep the value of the last deployment unless another is entered. */
    stored?: string[];
    onchange: (given: Given) => void;
    /** A secret was set: ask again. */
    onset: () => void;
  }
  const { project, variables, missing, given, stored = [], onchange, onset }: Props = $props();
  let contents = $state<Record<string, string>>({});
  let error = $state.raw<ApiError | null>(null);
  const files = $derived([...new Set([...Object.keys(given.files), ...missing.files])]);
  const id = $props.id();

  async function choose(path: string, input: HTMLInputElement): Promise<void> {
    const file = input.files?.[0];
    if (file) onchange({ ...given, files: { ...given.files, [path]: new Uint8Array(await file.arrayBuffer()) } });
  }

  async function set(event: SubmitEvent, name: string): Promise<void> {
    event.preventDefault();
    error = null;
    try {
      await services.setSecret(project, name, new TextEncoder().encode(contents[name] ?? ''));
      contents[name] = '';
      onset();
    } catch (cause) {
      error = asApiError(cause);
    }
  }
</script>

{#if variables.length > 0}
  <fieldset>
    <legend>{count(variables.length, 'variable')} used in the file</legend>
    {#each variables as name (name)}
      <label for="{id}-{name}"><code>{name}</code>{#if missing.variables.includes(name)}{' '}<span class="missing small">not set</span>{/if}</label>
      <input class="field" id="{id}-{name}" value={given.variables[name] ?? ''} placeholder={stored.includes(name) ? 'unchanged' : ''} autocomplete="off" spellcheck="false" oninput={(event) => onchange({ ...given, variables: { ...given.variables, [name]: event.currentTarget.value } })} />
    {/each}
    <p class="muted small">Values are not saved with the draft. Empty values are not sent.</p>
  </fieldset>
{/if}
{#if files.length > 0}
  <fieldset>
    <legend>{count(files.length, 'file')} referenced by the Compose file</legend>
    {#each files as path, at (path)}
      <label for="{id}-file-{at}"><code>{oneLine(path, 120)}</code>{#if missing.files.includes(path)}{' '}<span class="missing small">missing</span>{:else}{' '}<span class="muted small">{number(given.files[path]?.length ?? 0)} bytes</span>{/if}</label>
      <input type="file" id="{id}-file-{at}" onchange={(event) => choose(path, event.currentTarget)} />
    {/each}
  </fieldset>
{/if}
{#each missing.secrets as name (name)}
  <form onsubmit={(event) => set(event, name)}>
    <label for="{id}-secret-{name}">The secret <code>{name}</code> of {project} is <span class="missing">not set</span>. Value</label>
    <input class="field" type="password" id="{id}-secret-{name}" bind:value={contents[name]} autocomplete="new-password" />
    <ActButton submit why={session.whyNot('operator') ?? (contents[name] ? null : 'Enter a value.')}>Set secret</ActButton>
  </form>
{/each}
<Fault what="Could not save" {error} />

<style>
  fieldset, form { display: grid; grid-template-columns: minmax(0, max-content) minmax(0, 1fr); align-items: center; gap: var(--u1) var(--u3); margin: 0; padding: 0; border: 0; font-size: var(--size); }
  fieldset + form, form + form { padding-top: var(--u3); }
  legend { padding: 0 0 var(--u1); font-weight: 600; }
  label { overflow-wrap: anywhere; }
  p, form :global(.act) { grid-column: 1 / -1; }
  .missing { color: var(--bad); font-weight: 600; }
  @media (max-width: 480px) {
    fieldset, form { grid-template-columns: minmax(0, 1fr); }
  }
</style>

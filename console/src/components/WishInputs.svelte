<!-- What a Compose file wants beside itself: values of its variables, files that it names, secrets that are not set yet.
     Values stay on this page and go out with the plan and the deployment only. -->
<script lang="ts">
  import { count, number, oneLine } from '../lib/text';
  import type { Given, Missing } from '../lib/wish';

  interface Props {
    /** Variables that the file uses or the server asks for. */
    variables: string[];
    missing: Missing;
    given: Given;
    /** Variables that keep the value of the last deployment unless another is entered. */
    stored?: string[];
    onchange: (given: Given) => void;
  }
  const { variables, missing, given, stored = [], onchange }: Props = $props();
  const secrets = $derived([...new Set([...Object.keys(given.secrets ?? {}), ...missing.secrets])]);
  const files = $derived([...new Set([...Object.keys(given.files), ...missing.files])]);
  const id = $props.id();

  async function choose(path: string, input: HTMLInputElement): Promise<void> {
    const file = input.files?.[0];
    if (file) onchange({ ...given, files: { ...given.files, [path]: new Uint8Array(await file.arrayBuffer()) } });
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
{#if secrets.length > 0}
  <fieldset>
    <legend>{count(secrets.length, 'secret')} that the deployment sets</legend>
    {#each secrets as name (name)}
      <label for="{id}-secret-{name}"><code>{name}</code>{#if missing.secrets.includes(name)}{' '}<span class="missing small">not set</span>{/if}</label>
      <input class="field" type="password" id="{id}-secret-{name}" value={given.secrets?.[name] ?? ''} autocomplete="new-password" oninput={(event) => onchange({ ...given, secrets: { ...given.secrets, [name]: event.currentTarget.value } })} />
    {/each}
  </fieldset>
{/if}

<style>
  fieldset { display: grid; grid-template-columns: minmax(0, max-content) minmax(0, 1fr); align-items: center; gap: var(--u1) var(--u3); margin: 0; padding: 0; border: 0; font-size: var(--size); }
  legend { padding: 0 0 var(--u1); font-weight: 600; }
  label { overflow-wrap: anywhere; }
  p { grid-column: 1 / -1; }
  .missing { color: var(--bad); font-weight: 600; }
  @media (max-width: 480px) {
    fieldset { grid-template-columns: minmax(0, 1fr); }
  }
</style>

<!-- Adds a configuration secret, or replaces its value after saying who receives it. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { CREATE } from '../lib/api';
  import { configSecrets, type ConfigSecret } from '../lib/configs';
  import { shellQuote } from '../lib/shell';
  import ConfirmDialog from './ConfirmDialog.svelte';

  interface Props {
    secrets: ConfigSecret[];
    initial?: string;
    ondone: (name: string) => unknown;
    onclose: () => void;
  }
  const { secrets, initial = '', ondone, onclose }: Props = $props();
  let name = $state(untrack(() => initial));
  let value = $state('');
  let multiline = $state(false);
  const existing = untrack(() => secrets.find((secret) => secret.name === initial));
  let inStages = $state(true);
  const atOnce = $derived(!inStages && (existing?.used_by.length ?? 0) > 0);

  async function save(): Promise<void> {
    await configSecrets.set(name.trim(), value, atOnce, existing ? existing.etag : CREATE);
    await ondone(name.trim());
  }
</script>

<ConfirmDialog title={initial ? `Replace ${initial}` : 'Add a secret'} action={existing ? 'Replace value' : 'Save secret'} command="muster configs secrets set {shellQuote(name.trim() || 'NAME')}{atOnce ? ' --at-once' : ''}" act={save} {onclose}>
  <label>Secret name <input class="field" bind:value={name} required readonly={initial !== ''} maxlength="63" placeholder="BACKEND_API_KEY" autocomplete="off" spellcheck="false" /></label>
  <label>Value
    {#if multiline}<textarea class="field mono" rows="5" data-secret bind:value required spellcheck="false"></textarea>
    {:else}<input class="field" type="password" bind:value required autocomplete="new-password" />{/if}
  </label>
  <label><input type="checkbox" bind:checked={multiline} /> Several lines, such as a PEM key</label>
  {#if existing?.used_by.length}<label><input type="checkbox" data-consent bind:checked={inStages} /> Roll it out in stages, and roll back if it fails</label>{/if}
  {#if existing && atOnce}<p><strong>All agents that run {existing.used_by.join(', ')} receive the new value at once, without batches.</strong></p>{/if}
  <p class="muted">The value is stored encrypted and is never shown again.</p>
</ConfirmDialog>

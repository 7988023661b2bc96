<!-- The fields for a Git source's forge: its token, and whether commits wait for CI. -->
<script lang="ts">
  import { keepsToken, type ForgeForm } from '../lib/forge';
  import type { Source } from '../lib/sources';
  import ManualLink from './ManualLink.svelte';

  let { form = $bindable(), url, source = null }: { form: ForgeForm; url: string; source?: Source | null } = $props();
  const isKept = $derived(keepsToken(form, url, source));
</script>

{#if !form.isRemoved}
  <label>Forge token <input class="field" type="password" required={form.waitForCi && !isKept} bind:value={form.token} placeholder={isKept ? 'unchanged' : 'GitHub, GitLab or Gitea'} autocomplete="new-password" /></label>
  <p class="muted small">
    {source?.forge && !isKept ? 'The stored token is not sent to another address, so enter it again.' : 'With a token, each commit gets a status.'}
    <ManualLink to="reference/forges#forge-tokens" />
  </p>
  {#if form.token || source?.forge}
    <label>Forge URL <input class="field" type="url" bind:value={form.url} placeholder="the repository's host" autocapitalize="none" spellcheck="false" /></label>
  {/if}
  <label><input type="checkbox" bind:checked={form.waitForCi} /> Wait for CI</label>
  {#if form.waitForCi}
    <label>Required checks, one per line <textarea class="field mono" rows="2" bind:value={form.checks} placeholder="all that a commit has" spellcheck="false"></textarea></label>
  {/if}
{/if}
{#if source?.forge}<label><input type="checkbox" bind:checked={form.isRemoved} /> Disconnect the forge: post no statuses, and deploy without CI</label>{/if}

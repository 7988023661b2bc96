<!-- The fields that replace Muster's guesses about a repository without a Dockerfile. -->
<script lang="ts">
  import type { AppForm } from '../lib/apps';

  let { form = $bindable() }: { form: AppForm } = $props();
</script>

<label>Runtime version <input class="field" bind:value={form.runtimeVersion} placeholder="detected" autocapitalize="none" spellcheck="false" /></label>
<label>Build command <input class="field mono" bind:value={form.buildCommand} placeholder="detected" autocapitalize="none" spellcheck="false" /></label>
<label>Start command <input class="field mono" bind:value={form.startCommand} placeholder="detected" autocapitalize="none" spellcheck="false" /></label>

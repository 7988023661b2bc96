<!-- The fields for what Muster adds to an app: databases with their backups, and a domain with its password. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { DATABASES, type AppForm } from '../lib/apps';
  import { session } from '../lib/session.svelte';
  import { volumes } from '../lib/volumes';
  import { Watched } from '../lib/watched.svelte';
  import ManualLink from './ManualLink.svelte';

  /** `publishes`: whether an app without a domain gets a port on its host. */
  let { form = $bindable(), publishes = true }: { form: AppForm; publishes?: boolean } = $props();
  const stored = untrack(() => form.domain);
  const targets = new Watched(volumes.targets);
  $effect(() => targets.follow());
  const variables = $derived(form.databases.map((name) => DATABASES[name]?.variable).join(' and '));
  const isNewDomain = $derived(form.domain.trim() !== '' && form.domain.trim() !== stored);

  /** Two databases cannot share a variable. */
  function toggle(name: string): void {
    const others = form.databases.filter((one) => DATABASES[one]?.variable !== DATABASES[name]?.variable);
    form.databases = form.databases.includes(name) ? others : [...others, name];
  }
</script>

<fieldset>
  <legend>Database</legend>
  <div class="actions">
    {#each Object.entries(DATABASES) as [name, { label }] (name)}
      <label class="choice"><input type="checkbox" checked={form.databases.includes(name)} onchange={() => toggle(name)} /> {label}</label>
    {/each}
  </div>
</fieldset>
{#if form.databases.length > 0}
  {#if (targets.value?.length ?? 0) > 1}
    <label>Back up daily to <select class="field" bind:value={form.target}>{#each targets.value ?? [] as { name } (name)}<option>{name}</option>{/each}</select></label>
  {/if}
  <p class="muted small">
    The app gets {variables}, with a generated password.
    {#if form.target === 'server'}Daily backups stay with this server and are lost with it, unless they go to an S3 target. <ManualLink to="guide/backups#targets" />{/if}
  </p>
{/if}
<div class="pair">
  <label>Domain <input class="field" bind:value={form.domain} placeholder="app.example.com" pattern="[^:]*" title="A name without https:// or a port" autocapitalize="none" spellcheck="false" /></label>
  <label>App port <input class="field" type="number" min="1" max="65535" bind:value={form.port} placeholder="automatic" /></label>
</div>
{#if isNewDomain && session.scope === null}
  <div class="pair">
    <label>Site password <input class="field" type="password" minlength="8" bind:value={form.password} placeholder="none: the site is public" autocomplete="new-password" /></label>
    <label>Site user <input class="field" bind:value={form.user} required={form.password !== ''} autocomplete="off" autocapitalize="none" /></label>
  </div>
{/if}
{#if form.domain.trim() !== ''}<p class="muted small">Point its DNS records to your hosts. The certificate is automatic.</p>
{:else if publishes}<p class="muted small">Without a domain, the app is public on a free port of its host, without HTTPS.</p>{/if}

<style>
  fieldset { min-width: 0; margin: 0; padding: 0; border: 0; }
  legend { padding: 0 0 var(--u1); }
  .actions .choice { align-items: center; height: var(--control); padding: 0 var(--u3) 0 var(--u2); border: 1px solid var(--line-strong); border-radius: var(--radius); cursor: pointer; }
  .choice:has(:checked) { border-color: var(--accent); background: var(--accent-bg); }
  .pair { display: grid; grid-template-columns: minmax(0, 1fr) 120px; gap: var(--u3); }
</style>

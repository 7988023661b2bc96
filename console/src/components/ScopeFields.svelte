<!-- The fields of a scope; null is no scope. Label sets contain commas, so they take a line each. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import type { Scope } from '../lib/scopes';
  import { linesOf, wordsOf } from '../lib/text';

  let { scope = $bindable() }: { scope: Scope | null } = $props();
  const text = $state(untrack(() => ({
    projects: scope?.projects?.join(', ') ?? '', configs: scope?.configs?.join(', ') ?? '', hosts: scope?.hosts?.join('\n') ?? '', agents: scope?.agents?.join('\n') ?? '',
    domains: scope?.domains?.join(', ') ?? '',
  })));

  function update(limited: boolean): void {
    scope = limited ? { projects: wordsOf(text.projects), configs: wordsOf(text.configs), hosts: linesOf(text.hosts), agents: linesOf(text.agents), ...(text.domains.trim() && { domains: wordsOf(text.domains) }) } : null;
  }
</script>

<div class="form">
  <label><input type="checkbox" checked={scope !== null} onchange={(event) => update(event.currentTarget.checked)} /> Limit to a scope</label>
  {#if scope}
    <div class="kinds" oninput={() => update(true)}>
      <label>Projects <input class="field" bind:value={text.projects} placeholder="shop, blog-*" autocapitalize="none" spellcheck="false" /></label>
      <label>Configurations <input class="field" bind:value={text.configs} placeholder="shop-*" autocapitalize="none" spellcheck="false" /></label>
      <label>Domains <input class="field" bind:value={text.domains} placeholder="any" autocapitalize="none" spellcheck="false" /></label>
      <label>Hosts with labels <textarea class="field" rows="2" bind:value={text.hosts} placeholder="team=shop,env=prod" autocapitalize="none" spellcheck="false"></textarea></label>
      <label>Agents with labels <textarea class="field" rows="2" bind:value={text.agents} placeholder="team=shop" autocapitalize="none" spellcheck="false"></textarea></label>
    </div>
    <p class="muted small">Empty projects, configurations or agents allow none. Empty domains allow any. With empty hosts, the projects can run on any host, but no host can be managed. Enter one set of labels per line, or <code>*</code> for all.</p>
  {/if}
</div>

<style>
  .form { flex-basis: 100%; gap: var(--u2); }
  .kinds { display: grid; grid-template-columns: repeat(auto-fit, minmax(190px, 1fr)); gap: var(--u2) var(--u3); align-items: start; }
</style>

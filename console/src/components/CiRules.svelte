<!-- Which CI jobs may trade their OIDC token for a short-lived API token. -->
<script lang="ts">
  import { ROLES } from '../lib/access';
  import type { Role } from '../lib/api';
  import { scopeWords, type Scope } from '../lib/scopes';
  import { pairLines, pairsOf, signIn, type CiRule } from '../lib/sign-in';
  import { linesOf, oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import ConfirmButton from './ConfirmButton.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Fault from './Fault.svelte';
  import ScopeFields from './ScopeFields.svelte';
  import Table from './Table.svelte';

  const GITHUB = 'https://token.actions.githubusercontent.com';
  const COLUMNS = [{ id: 'name', head: 'Rule', least: 90 }, { id: 'jobs', head: 'Jobs', least: 220, fold: 1, label: '' }, { id: 'grant', head: 'Token', least: 140, fold: 2 }, { id: 'buttons', head: 'Actions', least: 80 }];
  const watched = new Watched(signIn.ciRules);
  $effect(() => watched.follow());
  let form = $state<{ name: string; issuer: string; audience: string; claims: string; role: Role; scope: Scope | null; lifetime: string } | null>(null);

  async function add({ claims, audience, lifetime, ...rest }: NonNullable<typeof form>): Promise<void> {
    await signIn.addCiRule({ ...rest, claims: pairsOf(linesOf(claims)), audience: audience || null, lifetime: lifetime || null });
    await watched.now();
  }
</script>

{#snippet cell(id: string, rule: CiRule)}
  {#if id === 'name'}{rule.name}
  {:else if id === 'jobs'}<bdi>{oneLine(pairLines(rule.claims).join(', '), 300)}</bdi><bdi class="detail">{oneLine(rule.issuer)}</bdi>
  {:else if id === 'grant'}{rule.role} for {rule.lifetime}<bdi class="detail">{oneLine(scopeWords(rule.scope), 300)}</bdi>
  {:else}
    <ConfirmButton
      label="Remove" look="plain danger" name="Remove {rule.name}" title="Remove the CI rule {rule.name}?" action="Remove rule" danger
      act={() => signIn.removeCiRule(rule.name).then(() => watched.now())}>
      <p>Its jobs can no longer sign in, and the tokens that it issued are revoked.</p>
    </ConfirmButton>
  {/if}
{/snippet}

<Fault what="Could not load the CI rules" error={watched.error} />
{#if watched.value?.length}<Table caption="CI rules" columns={COLUMNS} rows={watched.value} key={({ name }) => name} {cell} />
{:else if watched.value}<p class="muted small">None. A rule lets GitHub Actions or GitLab jobs sign in without a stored secret.</p>{/if}
<div class="fields">
  <button type="button" class="button" onclick={() => (form = { name: '', issuer: GITHUB, audience: '', claims: '', role: 'operator', scope: null, lifetime: '' })}>Add CI rule</button>
</div>

{#if form}
  {@const fields = form}
  <ConfirmDialog title="Add a CI rule" action="Create rule" act={() => add(fields)} onclose={() => (form = null)}>
    <label>Name <input class="field" required bind:value={form.name} autocomplete="off" autocapitalize="none" /></label>
    <label>Issuer URL <input class="field" type="url" required list="ci-issuers" bind:value={form.issuer} /></label>
    <datalist id="ci-issuers"><option value={GITHUB}>GitHub Actions</option><option value="https://gitlab.com">GitLab</option></datalist>
    <label>Required claims, one per line
      <textarea class="field" rows="2" required bind:value={form.claims} placeholder={form.issuer === GITHUB ? 'repository=acme/shop\nref=refs/heads/main' : 'project_path=acme/shop\nref=main'} spellcheck="false"></textarea>
    </label>
    <label>Audience <input class="field" bind:value={form.audience} placeholder="the server's public URL" /></label>
    <label>Token lifetime <input class="field" bind:value={form.lifetime} placeholder="1h" /></label>
    <label>Role <select class="field" bind:value={form.role}>{#each ROLES as one (one)}<option>{one}</option>{/each}</select></label>
    <ScopeFields bind:scope={form.scope} />
  </ConfirmDialog>
{/if}

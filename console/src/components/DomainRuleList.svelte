<!-- The access rules that are set, including those of names that no domain uses at present. -->
<script lang="ts">
  import { ingress, routeName, rulesWords, type DomainRules } from '../lib/ingress';
  import { session } from '../lib/session.svelte';
  import { oneLine } from '../lib/text';
  import ConfirmButton from './ConfirmButton.svelte';
  import DomainRulesDialog from './DomainRulesDialog.svelte';
  import Prose from './Prose.svelte';
  import Table from './Table.svelte';

  const { rules, ondone }: { rules: DomainRules[]; ondone: () => void } = $props();
  const COLUMNS = [{ id: 'name', head: 'Name', least: 150 }, { id: 'rules', head: 'Rules', least: 220, fold: 1, label: '' }, { id: 'buttons', head: 'Actions', least: 130 }];
  let editing = $state.raw<DomainRules | null>(null);
</script>

{#snippet cell(id: string, one: DomainRules)}
  {#if id === 'name'}{routeName(one)}
  {:else if id === 'rules'}<bdi>{oneLine(rulesWords(one), 400)}</bdi>{#each one.warnings as warning, at (at)}<bdi class="detail warning">Warning: <Prose text={oneLine(warning, 400)} /></bdi>{/each}
  {:else if !session.whyNot('operator')}
    <button type="button" class="button plain" aria-label="Edit the rules of {routeName(one)}" onclick={() => (editing = one)}>Edit</button>
    <ConfirmButton
      label="Remove" look="plain danger" name="Remove the rules of {routeName(one)}" title="Remove the rules of {routeName(one)}?" action="Remove rules" danger
      item={one} act={(shown) => ingress.removeRules(shown).then(ondone)}>
      <p>These rules stop applying: <bdi>{oneLine(rulesWords(one), 400)}</bdi>. Anyone can then reach the domain, unless it inherits other rules.</p>
    </ConfirmButton>
  {/if}
{/snippet}

<Table caption="Rules by name" columns={COLUMNS} rows={rules} key={routeName} {cell} none="No rules. Select Access beside a domain to require a password, limit addresses or redirect." />

{#if editing}<DomainRulesDialog route={editing} rules={editing} {ondone} onclose={() => (editing = null)} />{/if}

<style>
  .warning { color: var(--warn); }
</style>

<!-- Lists, adds and removes auto-approval rules. -->
<script lang="ts">
  import { selectorFlag } from '../lib/assignments';
  import { selectorWords } from '../lib/rollout-words';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { oneLine } from '../lib/text';
  import { ORIGINS, trust, type ApprovalRule } from '../lib/trust';
  import ActButton from './ActButton.svelte';
  import ConfirmButton from './ConfirmButton.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Notice from './Notice.svelte';
  import SelectorInput from './SelectorInput.svelte';
  import Table from './Table.svelte';

  const { rules, ondone }: { rules: ApprovalRule[]; ondone: () => void } = $props();
  const COLUMNS = [
    { id: 'name', head: 'Name', least: 110 },
    { id: 'origin', head: 'Enrolled with', least: 140, fold: 2 },
    { id: 'selector', head: 'Selector', least: 160, fold: 1 },
    { id: 'buttons', head: 'Actions', least: 80 },
  ];
  const why = $derived(session.whyNot('admin'));
  let draft = $state<ApprovalRule | null>(null);
</script>

{#snippet cell(id: string, rule: ApprovalRule)}
  {#if id === 'name'}{rule.name}
  {:else if id === 'origin'}{ORIGINS[rule.origin]}
  {:else if id === 'selector'}<code>{oneLine(selectorWords(rule.selector))}</code>
  {:else if !why}
    <ConfirmButton
      label="Remove" look="plain danger" name="Remove {rule.name}" title="Remove rule {rule.name}?" action="Remove rule" danger
      command="muster certificates remove-rule {shellQuote(rule.name)}" act={() => trust.removeRule(rule.name).then(ondone)}>
      <p>Agents that it approved stay approved.</p>
    </ConfirmButton>
  {/if}
{/snippet}

<Table caption="Rules" columns={COLUMNS} rows={rules} key={(rule) => rule.name} {cell} none="No rules" />
<div class="fields"><ActButton {why} onclick={() => (draft = { name: '', origin: 'token', selector: '' })}>Add rule</ActButton></div>

{#if draft}
  {@const rule = draft}
  <ConfirmDialog
    title="Add auto-approval rule" action="Save rule" act={() => trust.addRule(rule).then(ondone)} onclose={() => (draft = null)}
    command="muster certificates add-rule {shellQuote(rule.name || 'NAME')} --origin {rule.origin} {selectorFlag(rule.selector)}">
    <label>Name <input class="field" required bind:value={draft.name} /></label>
    <label>Enrolled with
      <select class="field" bind:value={draft.origin}>{#each Object.entries(ORIGINS) as [value, label] (value)}<option {value}>{label}</option>{/each}</select>
    </label>
    <SelectorInput label="Agent selector" value={rule.selector} placeholder="empty matches every agent" oninput={(text) => (rule.selector = text)} />
    {#if rule.origin === 'anonymous'}<Notice tone="warn" title="Anyone who can reach the OpAMP port can report matching attributes and be approved." />{/if}
  </ConfirmDialog>
{/if}

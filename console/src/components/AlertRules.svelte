<!-- The built-in alert rules. Admins switch them off or change their delays. -->
<script lang="ts">
  import { alerts, ruleWords, type AlertRule } from '../lib/alerts';
  import { session } from '../lib/session.svelte';
  import { count } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Fault from './Fault.svelte';
  import PageTitle from './PageTitle.svelte';
  import Prose from './Prose.svelte';
  import Table from './Table.svelte';

  const why = session.whyNot('admin');
  const COLUMNS = [
    { id: 'rule', head: 'Rule', least: 200 }, { id: 'severity', head: 'Severity', least: 80, fold: 3, label: '' }, { id: 'fires', head: 'Fires after', least: 90, fold: 1 },
    { id: 'resolves', head: 'Resolves after', least: 110, fold: 2 }, ...(why ? [] : [{ id: 'buttons', head: 'Actions', least: 70 }]),
  ];
  const watched = new Watched(alerts.rules);
  $effect(() => watched.follow());
  let form = $state<AlertRule | null>(null);
  const exact = (seconds: number): string => (seconds > 0 && seconds % 60 === 0 ? `${seconds / 60} min` : `${seconds} s`);
</script>

{#snippet cell(id: string, rule: AlertRule)}
  {#if id === 'rule'}{ruleWords(rule.name)} {#if !rule.enabled}<strong>(off)</strong>{/if}<span class="detail"><Prose text={rule.description} /></span>
  {:else if id === 'severity'}{rule.severity}
  {:else if id === 'fires'}{exact(rule.delay_seconds)}
  {:else if id === 'resolves'}{exact(rule.resolve_after_seconds)}
  {:else}<button type="button" class="button plain" aria-label="Edit {ruleWords(rule.name)}" onclick={() => (form = { ...rule })}>Edit</button>{/if}
{/snippet}

<PageTitle title="Alert rules" summary={watched.value && `${watched.value.filter(({ enabled }) => enabled).length} of ${count(watched.value.length, 'rule')} enabled.`} />
<Fault what="Could not load the rules" error={watched.error} />
{#if watched.value}<Table caption="Rules" columns={COLUMNS} rows={watched.value} key={(rule) => rule.name} {cell} />{/if}
{#if why}<p class="muted small">Editing: {why}</p>{/if}

{#if form}
  {@const rule = form}
  {@const { name, enabled, delay_seconds, resolve_after_seconds } = form}
  <ConfirmDialog title={ruleWords(name)} action="Save rule" act={() => alerts.changeRule(rule, { enabled, delay_seconds, resolve_after_seconds }).then(() => watched.now())} onclose={() => (form = null)}>
    <p><Prose text={form.description} />.</p>
    <label><input type="checkbox" bind:checked={form.enabled} /> Enabled</label>
    <label>Fires after (seconds) <input class="field" type="number" min="0" required bind:value={form.delay_seconds} /></label>
    <label>Resolves after (seconds) <input class="field" type="number" min="0" required bind:value={form.resolve_after_seconds} /></label>
  </ConfirmDialog>
{/if}

<!-- The page of a rollout that no longer exists. The audit log says how it ended. -->
<script lang="ts">
  import { audit } from '../lib/audit';
  import { oneLine } from '../lib/text';
  import AuditList from './AuditList.svelte';
  import NotFound from './NotFound.svelte';
  import PageTitle from './PageTitle.svelte';
  import Section from './Section.svelte';

  const { id }: { id: string } = $props();
  const trail = $derived(audit.list({ object: `assignment/${id}`, limit: '20' }).then(({ items }) => items, () => []));
  const ENDINGS: Record<string, string> = { 'assignment.cleared': 'It was taken back from its agents, and removed.', 'assignment.delete': 'It was deleted.' };
</script>

{#await trail}<p class="muted" role="status">Loading rollout</p>
{:then items}
  {#if items[0]}
    <PageTitle title="Rollout {oneLine(id, 20)}" summary={ENDINGS[items[0].action] ?? 'It has been removed.'} tone="idle" crumbs={[['/assignments', 'Rollouts']]} />
    <Section title="History"><AuditList {items} ofOne /></Section>
  {:else}<NotFound what="Rollout" back={['/assignments', 'rollouts']}>It may have been deleted.</NotFound>{/if}
{/await}

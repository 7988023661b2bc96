<!-- Entries of the audit trail: who did what to what, when, and what changed by it. -->
<script lang="ts">
  import { actionWords, changed, objectHref, objectWords, type AuditItem } from '../lib/audit';
  import { oneLine, visible } from '../lib/text';
  import Age from './Age.svelte';

  interface Props {
    items: AuditItem[];
    /** Leaves the object out, where all entries are of one. */
    ofOne?: boolean;
  }
  const { items, ofOne = false }: Props = $props();
</script>

<ol>
  {#each items as item (item.id)}
    {@const href = objectHref(item.object)}
    <li>
      <span class="when"><Age time={item.at} /></span>
      <span class="what">
        <span title={item.address}>{oneLine(item.actor.name)}{item.actor.kind === 'token' ? ' (API token)' : ''}</span>
        <strong title={oneLine(item.action)}>{oneLine(actionWords(item.action))}</strong>
        {#if item.action.startsWith('session.')}<!-- who signed in is who did it -->{:else if ofOne}this {objectWords(item.object.split('/')[0] ?? '')}{:else if href}<a {href}><bdi>{oneLine(objectWords(item.object), 80)}</bdi></a>{:else}<bdi>{oneLine(objectWords(item.object), 80)}</bdi>{/if}
      </span>
      {#if changed(item.before, item.after).length > 0}
        <ul class="changes">
          {#each changed(item.before, item.after) as { field, from, to } (field)}
            <li><span class="muted">{visible(field)}</span> {#if from !== null}<del><bdi>{oneLine(from)}</bdi></del>{/if}{#if from !== null && to !== null}{' → '}{/if}{#if to !== null}<ins><bdi>{oneLine(to)}</bdi></ins>{/if}</li>
          {/each}
        </ul>
      {/if}
    </li>
  {/each}
</ol>

<style>
  ol > li { display: grid; grid-template-columns: 88px minmax(0, 1fr); padding: 6px 0; border-bottom: 1px solid var(--line); font-size: var(--size); }
  .when { color: var(--text-muted); }
  .what { display: flex; flex-wrap: wrap; gap: 0 var(--u2); overflow-wrap: anywhere; }
  strong { font-weight: 600; }
  .changes { grid-column: 2; display: flex; flex-wrap: wrap; gap: 0 var(--u4); font-size: var(--size-small); overflow-wrap: anywhere; }
  del { color: var(--bad); }
  ins { color: var(--ok); text-decoration: none; }
  @media (max-width: 640px) {
    ol > li { grid-template-columns: minmax(0, 1fr); }
    .changes { grid-column: 1; }
  }
</style>

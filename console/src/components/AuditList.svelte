<!-- Entries of the audit log, one sentence each. The changed fields are folded below it. -->
<script lang="ts">
  import { sentenceOf, type Names } from '../lib/activity';
  import { actionWords, changed, objectHref, objectWords, type AuditItem } from '../lib/audit';
  import { oneLine, shortDigests, visible } from '../lib/text';
  import Age from './Age.svelte';

  interface Props {
    items: AuditItem[];
    names?: Names;
    /** Leaves the object out, where all entries are of one. */
    ofOne?: boolean;
  }
  const { items, names = {}, ofOne = false }: Props = $props();
  let unfolded = $state<string | null>(null);
</script>

<ol>
  {#each items as item (item.id)}
    {@const href = objectHref(item.object)}
    {@const { object, rest, link } = sentenceOf(item, names)}
    {@const changes = changed(item.before, item.after)}
    <li>
      <span class="muted"><Age time={item.at} /></span>
      <p>
        <span title={item.address}>{oneLine(item.actor.name)}{item.actor.kind === 'token' ? ' (API token)' : ''}</span>
        <strong title={oneLine(item.action)}>{oneLine(actionWords(item.action))}</strong>{object ? ' ' : ''}{#if ofOne}this {objectWords(item.object.split('/')[0] ?? '')}{:else if href && object}<a {href}><bdi>{oneLine(object, 120)}</bdi></a>{:else}<bdi>{oneLine(object, 120)}</bdi>{/if}<bdi>{oneLine(rest, 300)}</bdi>
        {#if link}<a href={link.href}>{link.name}</a>{/if}
      </p>
      {#if changes.length > 0}<button type="button" aria-expanded={unfolded === item.id} onclick={() => (unfolded = unfolded === item.id ? null : item.id)}>Details</button>{/if}
      {#if unfolded === item.id}
        <ul>
          {#each changes as { field, from, to }, at (at)}
            <li><span class="muted">{visible(field)}</span> {#if from !== null}<del><bdi>{oneLine(shortDigests(from), 1000)}</bdi></del>{/if}{from !== null && to !== null ? ' → ' : ''}{#if to !== null}<ins><bdi>{oneLine(shortDigests(to), 1000)}</bdi></ins>{/if}</li>
          {/each}
        </ul>
      {/if}
    </li>
  {/each}
</ol>

<style>
  ol > li { display: grid; grid-template-columns: 80px minmax(0, 1fr) auto; align-items: baseline; gap: 0 var(--u2); padding: 9px 0; font-size: var(--size); overflow-wrap: anywhere; }
  ol > li + li { border-top: 1px solid var(--line); }
  strong { font-weight: 600; }
  button { min-height: 24px; padding: 0; border: 0; background: none; color: var(--text-muted); font-size: var(--size-small); text-decoration: underline dotted; cursor: pointer; }
  ul { grid-column: 2 / -1; font-size: var(--size-small); }
  del { color: var(--bad); }
  ins { color: var(--ok); text-decoration: none; }
  @media (max-width: 640px) {
    p, ul { grid-column: 1 / -1; order: 1; }
    button { grid-column: 3; }
  }
</style>

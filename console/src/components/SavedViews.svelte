<!-- Saved views: open one, save what is shown under a name, delete one. -->
<script lang="ts">
  import { isFiltered, type AgentQuery } from '../lib/agent-query';
  import { session } from '../lib/session.svelte';
  import { Submission } from '../lib/submission.svelte';
  import { oneLine } from '../lib/text';
  import { viewHref, views } from '../lib/views';
  import { Watched } from '../lib/watched.svelte';
  import Dialog from './Dialog.svelte';
  import Fault from './Fault.svelte';
  import Form from './Form.svelte';

  const { query, onclose }: { query: AgentQuery; onclose: () => void } = $props();
  const list = new Watched(async () => (await views.list()).items);
  void list.now();
  const all = $derived(list.value);
  const removal = new Submission();
  let name = $state('');

  async function save(): Promise<void> {
    await views.save(name.trim(), query);
    name = '';
    await list.now();
  }

  const role = $derived(session.whyNot('operator'));
  const why = $derived(role ?? (name.trim() === '' ? 'Enter a name.' : null));
</script>

<Dialog title="Saved views" {onclose}>
  {#if all && all.length > 0}
    <ul>
      {#each all as view (view.id)}
        <li>
          <a href={viewHref(view)} onclick={onclose}><bdi>{oneLine(view.name)}</bdi></a>
          <span class="muted small">by {oneLine(view.created_by)}</span>
          {#if role === null}<button type="button" class="button plain" onclick={() => removal.run(() => views.remove(view.id).then(() => list.now()))} aria-label="Delete the view {oneLine(view.name)}">Delete</button>{/if}
        </li>
      {/each}
    </ul>
  {:else if all}<p class="muted">No saved views. Filter the list and save it here. Views are shared with all users.</p>{/if}
  <Fault what="Action failed" error={list.error ?? removal.error} />
  <Form name="view" action="Save view" {why} act={save}>
    <label>{isFiltered(query) ? 'Save filters and sort order as' : 'Save all agents in this order as'} <input class="field" bind:value={name} maxlength="100" autocomplete="off" /></label>
  </Form>
</Dialog>

<style>
  li { display: flex; flex-wrap: wrap; align-items: center; gap: 0 var(--u2); min-height: var(--row); border-bottom: 1px solid var(--line); font-size: var(--size); }
  li a { overflow-wrap: anywhere; }
  li .button { margin-left: auto; }
  label { padding-top: var(--u3); }
</style>

<!-- Saved views: open one, save what is shown under a name, delete one. -->
<script lang="ts">
  import { asApiError, type ApiError } from '../lib/api';
  import { isFiltered, type AgentQuery } from '../lib/agent-query';
  import { session } from '../lib/session.svelte';
  import { oneLine } from '../lib/text';
  import { viewHref, views, type View } from '../lib/views';
  import ActButton from './ActButton.svelte';
  import Dialog from './Dialog.svelte';
  import Fault from './Fault.svelte';

  const { query, onclose }: { query: AgentQuery; onclose: () => void } = $props();
  let all = $state.raw<View[] | null>(null);
  let name = $state('');
  let error = $state.raw<ApiError | null>(null);

  async function read(): Promise<void> {
    all = (await views.list()).items;
  }

  async function tried(what: () => Promise<void>): Promise<void> {
    error = null;
    try {
      await what();
      await read();
    } catch (cause) {
      error = asApiError(cause);
    }
  }

  async function save(event: SubmitEvent): Promise<void> {
    event.preventDefault();
    await tried(async () => {
      await views.save(name.trim(), query);
      name = '';
    });
  }

  $effect(() => void tried(async () => {}));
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
          {#if role === null}<button type="button" class="button plain" onclick={() => tried(() => views.remove(view.id))} aria-label="Delete the view {oneLine(view.name)}">Delete</button>{/if}
        </li>
      {/each}
    </ul>
  {:else if all}<p class="muted">No saved views. Filter the list and save it here. Views are shared with all users.</p>{/if}
  <form onsubmit={save}>
    <label>{isFiltered(query) ? 'Save filters and sort order as' : 'Save all agents in this order as'} <input class="field" bind:value={name} maxlength="100" autocomplete="off" /></label>
    <Fault what="Action failed" {error} />
    <ActButton submit {why}>Save view</ActButton>
  </form>
</Dialog>

<style>
  li { display: flex; flex-wrap: wrap; align-items: center; gap: 0 var(--u2); min-height: var(--row); border-bottom: 1px solid var(--line); font-size: var(--size); }
  li a { overflow-wrap: anywhere; }
  li .button { margin-left: auto; }
  form { display: grid; gap: var(--u2); padding-top: var(--u3); font-size: var(--size); }
  label { display: grid; gap: var(--u1); }
</style>

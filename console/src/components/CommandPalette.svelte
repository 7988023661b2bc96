<!-- Ctrl-K: finds a page, an action or an object by name, and searches the manual. -->
<script lang="ts">
  import { find, type Hit } from '../lib/palette';
  import { router } from '../lib/router.svelte';
  import { oneLine } from '../lib/text';
  import Dialog from './Dialog.svelte';

  const { onclose }: { onclose: () => void } = $props();
  const id = $props.id();
  let text = $state('');
  let hits = $state.raw<Hit[]>([]);
  let note = $state('');
  let chosen = $state(0);
  /** The text that `hits` belong to. */
  let answered = '';

  async function search(): Promise<void> {
    const asked = text;
    const found = await find(asked.trim());
    if (asked !== text || (asked === answered && hits.length > 0)) return;
    [hits, chosen, answered] = [found.hits, 0, asked];
    note = !found.complete ? 'Some lists could not be searched.' : hits.length === 0 ? 'Nothing found.' : '';
  }
  $effect(() => {
    const timer = setTimeout(search, text ? 150 : 0);
    return () => clearTimeout(timer);
  });

  function go(hit: Hit | undefined): void {
    if (!hit) return;
    router.go(hit.href);
    onclose();
  }

  async function pressed(event: KeyboardEvent): Promise<void> {
    const step = { ArrowDown: 1, ArrowUp: -1, Enter: 0 }[event.key];
    if (step === undefined) return;
    event.preventDefault();
    if (answered !== text) await search();
    if (step === 0) return go(hits[chosen]);
    chosen = (chosen + step + hits.length) % (hits.length || 1);
    document.getElementById(`${id}-${chosen}`)?.scrollIntoView({ block: 'nearest' });
  }
</script>

<Dialog title="Find anything" {onclose}>
  <!-- svelte-ignore a11y_autofocus -->
  <input
    class="field" role="combobox" aria-label="Name" aria-expanded={hits.length > 0} aria-controls={id} aria-activedescendant={hits.length > 0 ? `${id}-${chosen}` : undefined}
    placeholder="Agent, service, domain, action or help topic" autofocus autocomplete="off" spellcheck="false" bind:value={text} onkeydown={pressed} />
  <ul {id} role="listbox" aria-label="Results" hidden={hits.length === 0}>
    {#each hits as hit, at (at)}
      <!-- svelte-ignore a11y_click_events_have_key_events -->
      <li id="{id}-{at}" role="option" aria-selected={at === chosen} onclick={() => go(hit)}>
        <span class="name"><bdi>{oneLine(hit.name, 80)}</bdi> <bdi class="muted small">{oneLine(hit.detail ?? '', 80)}</bdi></span> <span class="muted small">{hit.kind}</span>
      </li>
    {/each}
  </ul>
  <p class="muted" role="status">{note}</p>
</Dialog>

<style>
  input { width: 100%; height: 40px; margin-bottom: var(--u2); }
  li { display: flex; justify-content: space-between; gap: var(--u3); padding: var(--u2); border-radius: var(--radius); cursor: pointer; }
  li:hover { background: var(--bg-hover); }
  li[aria-selected='true'] { background: var(--accent-bg); }
  .name { min-width: 0; overflow-wrap: anywhere; }
  :global(dialog:has(> * > [role='listbox'])) { margin-top: 10vh; }
</style>

<!-- Tabs as the accessibility guide has them: arrows move, one panel is shown. -->
<script lang="ts" module>
  export interface Tab {
    id: string;
    label: string;
  }
</script>

<script lang="ts">
  import type { Snippet } from 'svelte';

  interface Props {
    tabs: Tab[];
    label: string;
    panel: Snippet<[string]>;
  }
  const { tabs, label, panel }: Props = $props();
  let chosen = $state(0);
  const current = $derived(tabs[chosen]?.id ?? '');
  const base = $props.id();
  let list: HTMLElement;

  function move(event: KeyboardEvent): void {
    const step = { ArrowRight: 1, ArrowLeft: -1 }[event.key];
    if (!step) return;
    event.preventDefault();
    event.stopPropagation();
    chosen = (chosen + step + tabs.length) % tabs.length;
    list.querySelectorAll<HTMLElement>('[role=tab]')[chosen]?.focus();
  }
</script>

<div class="tabs" role="tablist" aria-label={label} tabindex="-1" bind:this={list} onkeydown={move}>
  {#each tabs as tab, index (tab.id)}
    <button
      type="button"
      role="tab"
      id="{base}-{tab.id}"
      aria-selected={index === chosen}
      aria-controls={index === chosen ? `${base}-panel` : undefined}
      tabindex={index === chosen ? 0 : -1}
      onclick={() => (chosen = index)}>{tab.label}</button>
  {/each}
</div>
<div role="tabpanel" id="{base}-panel" aria-labelledby="{base}-{current}">{@render panel(current)}</div>

<style>
  .tabs { display: flex; flex-wrap: wrap; gap: 0 20px; border-bottom: 1px solid var(--line); margin-bottom: var(--u3); }
  button {
    height: 38px; margin-bottom: -1px; padding: 0; border: 0; border-bottom: 2px solid transparent; background: none;
    color: var(--text-muted); cursor: pointer;
  }
  button:hover { color: var(--text); }
  button[aria-selected='true'] { color: var(--text); border-color: var(--accent); font-weight: 600; }
</style>

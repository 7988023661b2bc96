<!-- Rare actions, folded behind one button. Their dialogs belong outside it, because it closes when one is chosen. -->
<script lang="ts">
  import { Ellipsis } from 'lucide';
  import type { Snippet } from 'svelte';
  import Icon from './Icon.svelte';

  const { children }: { children: Snippet } = $props();
  const id = $props.id();
  let open = $state(false);
  let button = $state<HTMLButtonElement>();
  let list = $state<HTMLElement>();
  /** Whether the list has room to extend to the left of its button. */
  let leftwards = $state(true);

  function toggle(): void {
    open = !open;
    leftwards = (button?.getBoundingClientRect().right ?? 0) > window.innerWidth / 2;
  }

  /** Runs before the action, so that its dialog returns the focus to the menu's button. */
  function clicked({ target }: MouseEvent): void {
    if (!open || !(target instanceof Element) || button?.contains(target)) return;
    if (list?.contains(target)) button?.focus();
    open = false;
  }

  function pressed(event: KeyboardEvent): void {
    if (!open || event.key !== 'Escape') return;
    event.preventDefault();
    open = false;
    button?.focus();
  }
</script>

<svelte:document onclickcapture={clicked} onkeydown={pressed} />

<div class="menu">
  <button bind:this={button} type="button" class="button" aria-label="More actions" title="More actions" aria-expanded={open} aria-controls={id} onclick={toggle}><Icon icon={Ellipsis} /></button>
  <div bind:this={list} {id} class="items" class:leftwards hidden={!open}>{@render children()}</div>
</div>

<style>
  .menu { position: relative; }
  .menu > .button { width: var(--control); padding: 0; }
  .items {
    position: absolute; top: calc(100% + var(--u1)); z-index: 3; width: min(240px, 50vw); padding: var(--u1); border: 1px solid var(--line); border-radius: var(--radius-panel);
    background: var(--bg); box-shadow: var(--shadow-raised);
  }
  .leftwards { right: 0; }
  .items :global(.act) { display: grid; gap: 0; }
  .items :global(.act > span) { padding: 0 var(--u3) var(--u2); line-height: 16px; }
  .items :global(.button) { justify-content: flex-start; width: 100%; height: auto; min-height: var(--control); border: 0; box-shadow: none; text-align: left; white-space: normal; }
</style>

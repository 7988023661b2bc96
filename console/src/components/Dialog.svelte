<!-- A modal dialog on the browser's own <dialog>: focus stays inside, Esc closes. -->
<script lang="ts">
  import type { Snippet } from 'svelte';

  interface Props {
    title: string;
    onclose: () => void;
    children: Snippet;
  }
  const { title, onclose, children }: Props = $props();
  const id = $props.id();
  let dialog: HTMLDialogElement;

  $effect(() => {
    if (!dialog.open) dialog.showModal();
  });

  /** A click on the backdrop lands on the dialog itself. */
  function outside(event: MouseEvent): void {
    if (event.target === dialog) dialog.close();
  }
</script>

<!-- svelte-ignore a11y_click_events_have_key_events, a11y_no_noninteractive_element_interactions -->
<dialog bind:this={dialog} aria-labelledby={id} {onclose} onclick={outside}>
  <div class="inside">
    <header>
      <h2 {id}>{title}</h2>
      <button type="button" class="button plain" onclick={() => dialog.close()}>Close</button>
    </header>
    {@render children()}
  </div>
</dialog>

<style>
  dialog {
    width: min(520px, calc(100vw - 32px)); padding: 0; border: 1px solid var(--line); border-radius: var(--radius-panel);
    background: var(--bg); box-shadow: var(--shadow-raised); color: var(--text);
  }
  dialog::backdrop { background: rgb(0 0 0 / 45%); }
  .inside { padding: 20px; }
  header { display: flex; justify-content: space-between; align-items: center; gap: var(--u3); margin-bottom: var(--u3); }
</style>

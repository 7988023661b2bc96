<!-- A modal dialog on the browser's own <dialog>. Esc and a click outside close it, unless a form in it has unsent input. -->
<script lang="ts" module>
  import { getContext, setContext, type Snippet } from 'svelte';

  interface DialogForm {
    isUnsent: () => boolean;
    discard: () => void;
  }
  const KEY = Symbol();
  /** `add` registers a form, until the function that it returns is called. */
  export const enclosingDialog = () => getContext<{ add: (form: DialogForm) => () => void } | undefined>(KEY);
</script>

<script lang="ts">
  interface Props {
    title: string;
    onclose: () => void;
    children: Snippet;
  }
  const { title, onclose, children }: Props = $props();
  const id = $props.id();
  let dialog: HTMLDialogElement;
  let form: DialogForm | null = null;
  let isHeld = $state(false);
  let isPressedOutside = false;
  setContext(KEY, { add: (added: DialogForm) => ((form = added), () => (form = null)) });

  $effect(() => {
    if (!dialog.open) dialog.showModal();
  });

  /** The Escape key is stopped as a key too, because browsers let a page refuse only one `cancel` in a row. */
  function hold(event: Event): void {
    isHeld = form?.isUnsent() ?? false;
    if (isHeld) event.preventDefault();
  }

  /** A click on the backdrop lands on the dialog itself. So does a selection that ends there, or the opener's double click. */
  function clicked(event: MouseEvent): void {
    if (event.target !== dialog || !isPressedOutside || event.detail > 1) return;
    hold(event);
    if (!isHeld) dialog.close();
  }

  function close(): void {
    form?.discard();
    dialog.close();
  }
</script>

<svelte:window onkeydown={(event) => event.key === 'Escape' && !event.defaultPrevented && hold(event)} />

<!-- svelte-ignore a11y_click_events_have_key_events, a11y_no_noninteractive_element_interactions -->
<dialog
  bind:this={dialog} aria-labelledby={id} {onclose} oncancel={(event) => event.target === dialog && hold(event)} onclick={clicked}
  onpointerdown={(event) => (isPressedOutside = event.target === dialog)} onpointerup={(event) => (isPressedOutside &&= event.target === dialog)}>
  <div class="inside">
    <header>
      <h2 {id}>{title}</h2>
      <button type="button" class="button plain" onclick={close}>Close</button>
    </header>
    {#if isHeld}<p class="muted small" role="status">To leave without saving, select Close.</p>{/if}
    {@render children()}
  </div>
</dialog>

<style>
  dialog {
    width: min(520px, calc(100vw - 32px)); padding: 0; border: 1px solid var(--line); border-radius: var(--radius-panel);
    background: var(--bg); box-shadow: var(--shadow-raised); color: var(--text);
    /* It may stand in a table cell. */
    font: var(--size-body)/20px var(--font); text-align: left; white-space: normal;
  }
  dialog::backdrop { background: rgb(0 0 0 / 45%); }
  .inside { padding: 20px; overflow-wrap: anywhere; }
  header { display: flex; justify-content: space-between; align-items: center; gap: var(--u3); margin-bottom: var(--u3); }
  p { margin-bottom: var(--u3); }
</style>

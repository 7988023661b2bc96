<!-- A box for a selector, with completion of known keys and values: arrows choose, Enter or a click takes, Esc closes. -->
<script lang="ts">
  import { learn, suggest, type Known } from '../lib/complete';
  import { visible } from '../lib/text';

  interface Props {
    value: string;
    label: string;
    /** Shown to screens too, or only told to those who hear it. */
    hideLabel?: boolean;
    placeholder?: string;
    invalid?: boolean;
    describedby?: string | undefined;
    /** Every letter. */
    oninput?: (value: string) => void;
    /** Enter, or leaving the box. */
    onchange?: (value: string) => void;
    source?: () => Promise<Known>;
  }
  const { value, label, hideLabel = false, placeholder, invalid = false, describedby, oninput, onchange, source = learn }: Props = $props();
  const id = $props.id();
  let text = $derived(value);
  let known = $state.raw<Known | null>(null);
  let open = $state(false);
  let active = $state(-1);
  let input: HTMLInputElement | undefined;
  const found = $derived(open && known ? suggest(known, text) : []);

  async function focused(): Promise<void> {
    open = true;
    known ??= await source();
  }

  function typed(): void {
    text = input?.value ?? '';
    active = -1;
    open = true;
    oninput?.(text);
  }

  function take(at: number): void {
    const chosen = found[at];
    if (!chosen || !input) return;
    input.value = text = chosen.text;
    active = -1;
    oninput?.(text);
    // A key goes on with its value; a value is a finished term.
    open = text.endsWith('=');
    input.focus();
  }

  function key(event: KeyboardEvent): void {
    const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (step && found.length > 0) {
      active = (active + step + found.length) % found.length;
      event.preventDefault();
      event.stopPropagation();
    } else if (event.key === 'Enter' && active >= 0 && active < found.length) {
      take(active);
      event.preventDefault();
    } else if (event.key === 'Enter') {
      open = false;
      onchange?.(text.trim());
    } else if (event.key === 'Escape' && found.length > 0) {
      open = false;
      event.preventDefault();
      event.stopPropagation();
    }
  }

  function left(): void {
    // A click on a suggestion takes the focus first.
    setTimeout(() => {
      // Or the whole page was left: then a half-written selector is nobody's wish.
      if (!input?.isConnected || document.activeElement === input) return;
      open = false;
      onchange?.(text.trim());
    }, 150);
  }
</script>

<div class="selector">
  <label for={id} class:visually-hidden={hideLabel}>{label}</label>
  <input
    bind:this={input} class="field mono" {id} type="text" role="combobox" value={text} {placeholder} aria-expanded={found.length > 0}
    aria-controls={found.length > 0 ? `${id}-list` : undefined} aria-autocomplete="list" aria-activedescendant={active >= 0 && active < found.length ? `${id}-${active}` : undefined} aria-invalid={invalid ? 'true' : undefined} aria-describedby={describedby}
    oninput={typed} onchange={() => input?.value === '' && ((open = false), onchange?.(''))} onfocus={focused} onkeydown={key} onblur={left} autocomplete="off" spellcheck="false" autocapitalize="none" />
  {#if found.length > 0}
    <ul id="{id}-list" role="listbox" aria-label="Suggestions">
      {#each found as one, at (one.text)}
        <!-- svelte-ignore a11y_click_events_have_key_events -- the keys are those of the box, which keeps the focus -->
        <li id="{id}-{at}" role="option" aria-selected={at === active} onclick={() => take(at)}><bdi>{visible(one.shown)}</bdi></li>
      {/each}
    </ul>
  {/if}
</div>

<style>
  .selector { position: relative; min-width: 0; display: grid; gap: var(--u1); }
  input { width: 100%; }
  ul {
    position: absolute; top: 100%; left: 0; z-index: 2; min-width: 220px; max-width: 100%; margin-top: 2px; background: var(--bg);
    border: 1px solid var(--line-control); border-radius: var(--radius);
  }
  li { padding: var(--u1) var(--u2); font: var(--size-small)/20px var(--font-code); cursor: pointer; overflow-wrap: anywhere; }
  li:hover { background: var(--bg-hover); }
  /* Which one Enter takes is told by more than a shade. */
  li[aria-selected='true'] { background: var(--accent-bg); box-shadow: inset 3px 0 var(--accent); font-weight: 600; }
</style>

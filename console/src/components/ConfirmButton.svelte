<!-- A button with the question that it asks. Not for a `Menu`, which hides its content when an item is chosen. -->
<script lang="ts" generics="Item">
  import type { ComponentProps } from 'svelte';
  import ActButton from './ActButton.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';

  interface Props extends Pick<ComponentProps<typeof ConfirmDialog>, 'title' | 'action' | 'danger' | 'typed' | 'command' | 'children'>,
    Pick<ComponentProps<typeof ActButton>, 'look' | 'name' | 'why'> {
    /** The text of the button. */
    label: string;
    /** False hides the button. An open question stays, so that a refusal can be read. */
    offered?: boolean;
    /** `act` gets it as it was when the button was pressed, so its version is the one that the user saw. */
    item?: Item;
    act: (item: Item) => unknown;
  }
  const { label, look, name, why, offered = true, item, act, ...question }: Props = $props();
  let asked = $state.raw<{ item: Item } | null>(null);
</script>

{#if offered}<ActButton {look} {name} {why} onclick={() => (asked = { item: item as Item })}>{label}</ActButton>{/if}
{#if asked}<ConfirmDialog {...question} act={() => asked && act(asked.item)} onclose={() => (asked = null)} />{/if}

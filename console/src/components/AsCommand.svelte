<!-- The twins of what is on the screen: the command line and the API call that give the same. -->
<script lang="ts">
  import { visible } from '../lib/text';
  import CopyButton from './CopyButton.svelte';

  interface Props {
    command: string;
    call: string;
    /** Further commands, for what else the page does. */
    more?: { name: string; text: string }[];
  }
  const { command, call, more = [] }: Props = $props();
  const twins = $derived([
    { name: 'command', text: command },
    ...more,
    { name: 'API call', text: call },
  ]);
</script>

<details class="twins">
  <summary>CLI and API</summary>
  {#each twins as twin (twin.name)}
    <div class="twin">
      <span class="muted small">{twin.name}</span>
      <code>{visible(twin.text)}</code>
      <CopyButton text={twin.text} what={twin.name} />
    </div>
  {/each}
</details>

<style>
  .twins { font-size: var(--size); }
  summary { color: var(--text-muted); width: max-content; padding: var(--u1) 0; }
  summary:hover { color: var(--text); }
  .twin {
    display: grid; grid-template-columns: 80px minmax(0, 1fr) auto; align-items: center; gap: var(--u2);
    padding: var(--u1) var(--u2); background: var(--bg-sunk); border-bottom: 1px solid var(--line);
  }
  code { overflow-wrap: anywhere; }
  @media (max-width: 480px) {
    .twin { grid-template-columns: minmax(0, 1fr) auto; }
    .twin span { grid-column: 1 / -1; }
  }
</style>

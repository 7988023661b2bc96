<!-- A hash or fingerprint, folded behind its name. -->
<script lang="ts">
  import { visible } from '../lib/text';
  import CopyButton from './CopyButton.svelte';

  const { name, text }: { name: string; text: string } = $props();
</script>

<details class="small">
  <summary class="muted">{name}</summary>
  <bdi class="mono">{visible(text)}</bdi> <CopyButton {text} what={name} />
</details>

<style>
  summary { width: fit-content; min-height: 24px; padding: 2px 0; }
</style>

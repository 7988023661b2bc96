<!-- Opens a running app in a new tab. Empty if it has no address. -->
<script lang="ts">
  import { ExternalLink } from 'lucide';
  import Icon from './Icon.svelte';

  const { url, primary = true }: { url: string | null; primary?: boolean } = $props();
</script>

{#if url}<a class="button" class:primary href={url} title={url} target="_blank" rel="noreferrer">Open <Icon icon={ExternalLink} size={14} /></a>{/if}

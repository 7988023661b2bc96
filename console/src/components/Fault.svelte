<!-- A call that failed, as a notice: what did not happen, why, and what to do. What somebody else changed meanwhile is
     told as that. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { ApiError } from '../lib/api';
  import { visible } from '../lib/text';
  import Notice from './Notice.svelte';

  interface Props {
    /** "It was not saved". */
    what: string;
    error: ApiError | null;
    children?: Snippet;
  }
  const { what, error, children }: Props = $props();
  const reason = $derived(error?.status === 412 ? 'modified by another user' : error?.status === 0 ? 'server unreachable' : (error?.title ?? ''));
</script>

{#if error}
  <Notice tone="bad" title="{what}: {reason}">
    {#if error.status === 412}The latest version has been loaded. Review it and try again.{:else}<bdi>{visible(error.message)}</bdi>{/if}
    {#if children}{@render children()}{/if}
  </Notice>
{/if}

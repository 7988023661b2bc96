<!-- A call that failed, as a notice: what did not happen, why, and what to do. What somebody else changed meanwhile is
     told as that. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { ApiError } from '../lib/api';
  import { visible } from '../lib/text';
  import ManualLink from './ManualLink.svelte';
  import Notice from './Notice.svelte';
  import Prose from './Prose.svelte';

  interface Props {
    /** "It was not saved". */
    what: string;
    error: ApiError | null;
    /** What to do if someone else has changed the object. */
    advice?: string;
    children?: Snippet;
  }
  const { what, error, advice = 'The latest version has been loaded. Review it and try again.', children }: Props = $props();
  /** Other failures are explained by the server's message, not by the name of their status code. */
  const REASONS: Record<number, string> = { 0: 'server unreachable', 403: 'not permitted' };
  const reason = $derived(error?.isStale ? 'modified by another user' : REASONS[error?.status ?? -1]);
</script>

{#if error}
  <Notice tone="bad" title={reason ? `${what}: ${reason}` : what}>
    {#if error.isStale}{advice}{:else}<bdi><Prose text={visible(error.message)} /></bdi>{/if}
    <!-- The manual is on the server too. -->
    {#if error.status !== 0 && error.status !== 412}<ManualLink about={{ status: String(error.status) }} />{/if}
    {#if children}{@render children()}{/if}
  </Notice>
{/if}

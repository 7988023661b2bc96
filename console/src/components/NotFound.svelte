<!-- An object that the server does not show. It gives a user with a scope the same answer for a missing one and another team's. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { scopeWords } from '../lib/scopes';
  import { session } from '../lib/session.svelte';
  import { oneLine } from '../lib/text';

  /** `back` is the address and the name of its list; `children` say why it may be missing. */
  const { what, back, children }: { what: string; back: [string, string]; children?: Snippet } = $props();
</script>

{#if session.scope}
  <h1>{what} is not in your scope</h1>
  <p>Your role applies to <bdi>{oneLine(scopeWords(session.scope), 300)}</bdi>. <a href="/">Go to the overview</a></p>
{:else}
  <h1>{what} not found</h1>
  <p>{@render children?.()} <a href={back[0]}>View {back[1]}</a></p>
{/if}

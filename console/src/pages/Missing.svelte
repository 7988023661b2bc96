<!-- An address that leads nowhere, or to a page that the user's scope closes. -->
<script lang="ts">
  import { isOutOfScope } from '../lib/navigation';
  import { router } from '../lib/router.svelte';
  import { scopeWords } from '../lib/scopes';
  import { session } from '../lib/session.svelte';
  import { oneLine } from '../lib/text';

  const isClosed = $derived(isOutOfScope(router.path));
</script>

<svelte:head><title>{isClosed ? 'Outside your scope' : 'Not found'} · Muster</title></svelte:head>

{#if isClosed}
  <h1>Outside your scope</h1>
  <p class="muted">Your role applies to <bdi>{oneLine(scopeWords(session.scope), 300)}</bdi>. Ask an admin if you need this page.</p>
{:else}
  <h1>Page not found</h1>
  <p class="muted">No page exists at <code>{oneLine(router.path)}</code>.</p>
{/if}
<p><a href="/">Go to the overview</a></p>

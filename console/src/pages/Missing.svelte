<!-- An address that leads nowhere. -->
<script lang="ts">
  import { router } from '../lib/router.svelte';
  import { oneLine } from '../lib/text';
</script>

<svelte:head><title>Not found · Muster</title></svelte:head>

<h1>Page not found</h1>
<p class="muted">No page exists at <code>{oneLine(router.path)}</code>.</p>
<p><a href="/">Go to the overview</a></p>

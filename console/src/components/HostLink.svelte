<!-- A host's name. It is a link only if the user can open the host: a project can run on hosts outside its owner's scope. -->
<script lang="ts">
  import { hostHref } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { oneLine } from '../lib/text';

  const { name, id }: { name: string; id?: string } = $props();
</script>

{#if session.seesHost(name)}<a href={hostHref({ name, id })}><bdi>{oneLine(name, 80)}</bdi></a>{:else}<bdi title="This host is outside your scope">{oneLine(name, 80)}</bdi>{/if}

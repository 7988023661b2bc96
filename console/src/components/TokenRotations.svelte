<!-- Progress of the enrolment token rotations that are under way. -->
<script lang="ts">
  import type { TokenRotation } from '../lib/access';
  import { count, number, oneLine } from '../lib/text';
  import Notice from './Notice.svelte';

  const { rotations, onfinish }: { rotations: TokenRotation[]; onfinish: ((token: string) => void) | null } = $props();
</script>

{#each rotations as rotation (rotation.new_token)}
  <Notice title="Rotating {oneLine(rotation.label)}: {count(rotation.moved, 'agent')} moved, {number(rotation.remaining)} still on the old token.">
    {#if rotation.remaining > 0}<p>{number(rotation.remaining_offline)} offline, {number(rotation.remaining_incapable)} unable to accept connection settings.</p>{/if}
    {#if onfinish}<button type="button" class="button" onclick={() => onfinish(rotation.old_token)}>Revoke old token</button>{/if}
  </Notice>
{/each}

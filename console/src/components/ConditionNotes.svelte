<!-- For a table cell: each condition of an object that needs attention, as a mark and a sentence. -->
<script lang="ts">
  import { concerns, conditionMark, type Condition } from '../lib/conditions';
  import { oneLine } from '../lib/text';
  import Prose from './Prose.svelte';
  import StatusMark from './StatusMark.svelte';

  const { conditions }: { conditions: Condition[] | undefined } = $props();
</script>

{#each concerns({ conditions }) as condition, index (index)}
  <span class="detail"><StatusMark kind="health" word={condition.health} as={conditionMark(condition)} />: <bdi><Prose text={oneLine(condition.message, 240)} /></bdi></span>
{/each}

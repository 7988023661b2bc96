<!-- The assignments of a package or connection, with a link to update those that are behind. -->
<script lang="ts">
  import { assignments, rollHref } from '../lib/assignments';
  import { session } from '../lib/session.svelte';
  import { Watched } from '../lib/watched.svelte';
  import Fault from './Fault.svelte';
  import RolloutLine from './RolloutLine.svelte';

  const { config, latest, label }: { config: string; latest: number; label: string } = $props();
  const list = new Watched(() => assignments.list({ config }));
  $effect(() => list.follow('assignments'));
</script>

<Fault what="Could not load rollouts" error={list.error} />
{#if list.value}
  {#each list.value.items as assignment (assignment.id)}
    <RolloutLine {assignment} />
    {#if assignment.revision < latest && !session.whyNot('operator')}<p class="small"><a href={rollHref(assignment.id, latest)}>Roll out {label}</a></p>{/if}
  {:else}<p class="muted small">Not assigned</p>{/each}
{/if}

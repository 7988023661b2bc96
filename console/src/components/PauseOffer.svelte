<!-- In a rollback's dialog: offers to pause the project's Git source, whose next commit could bring the change back. -->
<script lang="ts">
  import { Answer } from '../lib/answer.svelte';
  import { session } from '../lib/session.svelte';
  import { sources } from '../lib/sources';

  const { project }: { project: string } = $props();
  const found = new Answer(
    () => (session.scope ? null : project),
    async (name) => (await sources.list()).find(({ settings, pause }) => settings.project === name && !pause) ?? null,
  );
  let isChosen = $state(false);

  /** Call it before the rollback, so that no commit gets in between. */
  export async function pauseIfChosen(): Promise<void> {
    if (isChosen && found.value) await sources.pause(found.value.name);
  }
</script>

{#if found.value}
  <label><input type="checkbox" bind:checked={isChosen} /> Pause the Git source {found.value.name}, so that the next push does not bring this change back</label>
{/if}

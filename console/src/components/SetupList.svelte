<!-- What only an admin can supply. The server computes the list; an item stays until it is done or dismissed. -->
<script lang="ts">
  import { api } from '../lib/api';
  import type { Schema } from '../lib/openapi';
  import { Submission } from '../lib/submission.svelte';
  import { Watched } from '../lib/watched.svelte';
  import Fault from './Fault.svelte';
  import Section from './Section.svelte';

  const setup = new Watched(() => api.get<Schema['SetupList']>('/setup'), { gapMs: 2000, repeatMs: 10_000 });
  $effect(() => setup.follow('alerts', 'hosts', 'projects'));
  const open = $derived(setup.value?.items.filter(({ done, dismissed }) => !done && !dismissed) ?? []);
  const dismissal = new Submission();

  const dismiss = (name: string) => dismissal.run(() => api.write('PUT', `/setup/${name}`, { dismissed: true }).finally(() => setup.soon()));
</script>

{#if open.length > 0}
  <Section title="Finish the set-up" aside={setup.value?.overdue ? null : 'these become warnings after the first day'}>
    <Fault what="Could not dismiss the item" error={dismissal.error} />
    <ul>
      {#each open as { name, message, path } (name)}
        <li><a href={path}>{message}</a> <button type="button" class="button" aria-label="Dismiss {name}" onclick={() => dismiss(name)}>Dismiss</button></li>
      {/each}
    </ul>
  </Section>
{/if}

<style>
  li { display: flex; justify-content: space-between; align-items: center; gap: var(--u3); padding: var(--u1) 0; border-top: 1px solid var(--line); }
</style>

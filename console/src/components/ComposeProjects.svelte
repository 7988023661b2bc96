<!-- The projects that Docker Compose created on a host, each with the command that adopts it. -->
<script lang="ts">
  import type { ComposeProject } from '../lib/hosts';
  import { shellQuote } from '../lib/shell';
  import { count, number, oneLine, visible } from '../lib/text';
  import CopyButton from './CopyButton.svelte';

  const { host, projects }: { host: string; projects: ComposeProject[] } = $props();
</script>

<ul aria-label="Docker Compose projects">
  {#each projects as project (project.name)}
    {@const command = `muster adopt ${shellQuote(host)} ${shellQuote(project.name)}`}
    <li>
      <strong><bdi>{oneLine(project.name, 60)}</bdi></strong>
      <span class="muted">{number(project.running)} of {count(project.containers.length, 'container')} running</span>
      <p class="small muted"><bdi>{visible([project.directory, ...project.volumes].filter(Boolean).join(', '))}</bdi></p>
      {#if project.adopted_as}<p class="small">Adopted as <bdi>{oneLine(project.adopted_as, 60)}</bdi></p>
      {:else}<p class="small">In its directory, run <code>{visible(command)}</code> <CopyButton text={command} what="adopt command" /></p>{/if}
    </li>
  {/each}
</ul>

<style>
  li { padding: var(--u1) 0; border-bottom: 1px solid var(--line); font-size: var(--size); overflow-wrap: anywhere; }
</style>

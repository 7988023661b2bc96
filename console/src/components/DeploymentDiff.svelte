<!-- What a deployment changes in each of its services. -->
<script lang="ts">
  import { diffOf } from '../lib/release-diff';
  import type { Deployment } from '../lib/services';
  import { visible } from '../lib/text';
  import CodeView from './CodeView.svelte';
  import Prose from './Prose.svelte';
  import Section from './Section.svelte';

  const { deployment }: { deployment: Deployment } = $props();
  const TONES = { '+': 'ok', '−': 'bad', '~': 'info' };
  const changed = $derived(deployment.services.map((one) => ({ name: one.name, lines: diffOf(one) })).filter(({ lines }) => lines.length > 0));
</script>

<Section title="Changes" picture>
  {#each changed as { name, lines } (name)}
    <h3>{name}</h3>
    <ul class="mono">{#each lines as { sign, text }, at (at)}<li class="tone-{TONES[sign]}"><span>{sign}</span> <bdi><Prose text={visible(text)} /></bdi></li>{/each}</ul>
  {:else}
    <p class="muted">No settings changed.</p>
  {/each}
</Section>
{#if deployment.plan}<Section title="Plan" folded lazy><CodeView text={deployment.plan.join('\n')} name="text of the plan" numbers={false} /></Section>{/if}

<style>
  h3 { padding-bottom: var(--u1); }
  ul { overflow: hidden; border-radius: var(--radius); font-size: var(--size); }
  ul + h3 { margin-top: var(--u4); }
  li { display: flex; gap: var(--u3); padding: var(--u1) var(--u3); background: var(--tone-bg); }
  span { color: var(--tone); font-weight: 600; }
</style>

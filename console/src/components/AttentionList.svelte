<!-- "Needs attention": one row for each concern, leading to the page where it is handled. -->
<script lang="ts">
  import { CircleAlert, CircleCheck, TriangleAlert } from 'lucide';
  import type { Concern } from '../lib/attention';
  import { number, oneLine } from '../lib/text';
  import Age from './Age.svelte';
  import Icon from './Icon.svelte';
  import Section from './Section.svelte';

  /** `concerns` is null until everything has been checked. */
  const { concerns }: { concerns: Concern[] | null } = $props();
  const FEW = 10;
  let all = $state(false);
</script>

<Section title="Needs attention" aside={concerns?.length ? number(concerns.length) : null}>
  {#if concerns === null}<p class="muted" role="status">Checking</p>
  {:else if concerns.length === 0}<p class="well"><Icon icon={CircleCheck} size={20} /> Nothing needs attention.</p>
  {:else}
    <ul>
      {#each all ? concerns : concerns.slice(0, FEW) as { tone, title, href, detail, at }, index (index)}
        <li>
          <span class={tone} role="img" aria-label={tone === 'bad' ? 'Error' : 'Warning'}><Icon icon={tone === 'bad' ? CircleAlert : TriangleAlert} size={18} /></span>
          <div><a {href}><bdi>{oneLine(title)}</bdi></a>{#if detail}<bdi class="detail">{oneLine(detail, 240)}</bdi>{/if}</div>
          {#if at}<span class="muted small"><Age time={at} /></span>{/if}
        </li>
      {/each}
    </ul>
    {#if !all && concerns.length > FEW}<button type="button" class="button plain" onclick={() => (all = true)}>Show all {number(concerns.length)}</button>{/if}
  {/if}
</Section>

<style>
  li { display: grid; grid-template-columns: 18px minmax(0, 1fr) auto; gap: var(--u3); padding: var(--u2) 0; border-top: 1px solid var(--line); overflow-wrap: anywhere; }
  li > :first-child { display: flex; padding-top: 1px; }
  a { color: var(--text); font-weight: 500; }
  .bad { color: var(--bad); }
  .warn { color: var(--warn); }
  .well { display: flex; align-items: center; gap: var(--u2); padding: var(--u2) 0; color: var(--ok); }
</style>

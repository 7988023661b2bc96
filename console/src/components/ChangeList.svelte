<!-- A difference by meaning: which components, pipelines and settings are new, gone or changed. -->
<script lang="ts">
  import type { Change } from '../lib/configs';
  import { count, visible } from '../lib/text';

  const { changes }: { changes: Change[] } = $props();
  const SIGN = { added: '+', removed: '−', changed: '~' };
  const pipelines = $derived(changes.filter((one) => one.area === 'pipeline' && one.change === 'removed').length);
</script>

{#if changes.length === 0}
  <p class="muted small">No changes to components, pipelines or settings. Comments, order or formatting may differ.</p>
{:else}
  {#if pipelines > 0}<p class="small warn">{count(pipelines, 'pipeline')} {pipelines === 1 ? 'is' : 'are'} removed: data stops flowing through {pipelines === 1 ? 'it' : 'them'}.</p>{/if}
  <ul>
    {#each changes as one (`${one.area}\n${one.name}`)}
      <li class={one.change}>
        <span class="sign" aria-hidden="true">{SIGN[one.change]}</span>
        <span class="what">{one.area} <code><bdi>{visible(one.name)}</bdi></code> {one.change}</span>
        {#if one.detail}<span class="detail muted"><bdi>{visible(one.detail)}</bdi></span>{/if}
      </li>
    {/each}
  </ul>
{/if}

<style>
  li { display: grid; grid-template-columns: 20px minmax(0, 1fr); padding: var(--u1) 0; border-bottom: 1px solid var(--line); font-size: var(--size); }
  .sign { font: 600 var(--size)/20px var(--font-code); }
  .what, .detail { overflow-wrap: anywhere; }
  .detail { grid-column: 2; font-size: var(--size-small); }
  .added .sign { color: var(--ok); }
  .removed .sign { color: var(--bad); }
  .changed .sign { color: var(--accent); }
  .warn { color: var(--warn); }
</style>

<!-- How far a deployment is with each of its services: from which release to which, how many replicas work, what it waits
     for, and any warning. DeploymentFailure says why it failed. -->
<script lang="ts">
  import { serviceHref } from '../lib/router.svelte';
  import { isOver, stepWords } from '../lib/service-words';
  import type { DeployedService, Deployment } from '../lib/services';
  import { number, visible } from '../lib/text';
  import Prose from './Prose.svelte';
  import StatusMark from './StatusMark.svelte';

  const { deployment }: { deployment: Deployment } = $props();
  const part = (one: DeployedService): number => (one.wanted === 0 ? (one.state === 'done' ? 1 : 0) : Math.min(1, one.ready / one.wanted));
</script>

<table class="list">
  <caption class="visually-hidden">Deployed services</caption>
  <thead><tr><th scope="col">Service</th><th scope="col">State</th><th scope="col">Release</th><th scope="col" title="ready replicas of the new release">Ready</th></tr></thead>
  <tbody>
    {#each deployment.services as one (one.name)}
      <tr class:continued={one.waits_for}>
        <td><a href={serviceHref(deployment.project, one.name)} data-row>{one.name}</a></td>
        <td>
          <StatusMark kind="deployed" word={one.state} />
          {#if one.reason && one.state === 'done'}<span class="more small"><bdi><Prose text={visible(one.reason)} /></bdi></span>{/if}
        </td>
        <td>{stepWords(one)}</td>
        <td>
          {#if one.to === null}<span class="muted">–</span>
          {:else if isOver(deployment) && deployment.state !== 'done'}<span class="muted">–</span>
          {:else}
            {number(one.ready)} of {number(one.wanted)}
            <svg viewBox="0 0 100 6" preserveAspectRatio="none" aria-hidden="true"><rect width="100" height="6" class="ground" /><rect width={part(one) * 100} height="6" class={one.state} /></svg>
          {/if}
        </td>
      </tr>
      {#if one.waits_for}
        <tr><td colspan="4" class="wait"><span class="more small muted">waiting for <bdi><Prose text={visible(one.waits_for)} /></bdi></span></td></tr>
      {/if}
    {/each}
  </tbody>
</table>

<style>
  .more { display: block; overflow-wrap: anywhere; }
  .continued td { padding-bottom: var(--u1); border-bottom: 0; }
  .wait { padding-top: 0; }
  /* It can be several sentences long, and must not set the widths of the columns. */
  .wait .more { contain: inline-size; }
  svg { display: block; width: 100%; max-width: 200px; height: 6px; margin-top: var(--u1); border-radius: 2px; }
  .ground { fill: var(--line); }
  .waiting { fill: var(--accent); }
  .done { fill: var(--ok); }
  .failed { fill: var(--bad); }
</style>

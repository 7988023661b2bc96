<!-- Unresponsive hosts with their countdown to failover. Renders nothing while all hosts respond. -->
<script lang="ts">
  import { planOf } from '../lib/plans';
  import { availability, countdown, type UnresponsiveHost } from '../lib/availability';
  import { clock } from '../lib/clock.svelte';
  import { hostPath } from '../lib/hosts';
  import { hostHref } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { Watched } from '../lib/watched.svelte';
  import PlanDialog from './PlanDialog.svelte';
  import Fault from './Fault.svelte';
  import Notice from './Notice.svelte';

  /** Host names to limit the list to. */
  const { only }: { only?: string[] } = $props();
  const MAX_SHOWN = 10;
  const watched = new Watched(availability.failover, { repeatMs: 5000 });
  $effect(() => watched.follow('hosts'));
  const hosts = $derived(watched.value?.hosts.filter(({ name, state }) => state !== 'failed_over' && (!only || only.includes(name))) ?? []);
  let asking = $state.raw<UnresponsiveHost | null>(null);
</script>

<Fault what="Could not load the failover status" error={watched.error} />
{#if hosts.length > 0}
  <Notice tone="warn" title={watched.value?.held_until ? 'Failover on hold' : 'Failover pending'}>
    {#if watched.value?.held_until}<p>Many hosts stopped responding at once, which suggests a network fault at the server.</p>{/if}
    {#each hosts.slice(0, MAX_SHOWN) as host (host.id)}
      {@const at = host.failover_at ?? watched.value?.held_until}
      <p class="actions">
        <span>
          <a href={hostHref(host)}>{host.name}</a> is not responding.
          {#if at}Its stateless replicas move in <span role="timer" aria-live="off">{countdown(at, clock.now)}</span>.{/if}
        </span>
        {#if host.state !== 'silent' && !session.whyNot('operator')}<button type="button" class="button" onclick={() => (asking = host)}>Fail over now</button>{/if}
      </p>
    {/each}
    {#if hosts.length > MAX_SHOWN}<p>and {hosts.length - MAX_SHOWN} more</p>{/if}
  </Notice>
{/if}

{#if asking}
  {@const { id, name } = asking}
  <PlanDialog request={planOf(`${hostPath(id)}/failover`)} title="Fail over {name}?" action="Fail over" command="muster hosts failover {shellQuote(name)}" act={() => availability.failOverNow(id).then(() => watched.soon())} onclose={() => (asking = null)} />
{/if}

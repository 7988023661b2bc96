<!-- Drains or undrains a host, after showing the plan. -->
<script lang="ts">
  import { planOf } from '../lib/plans';
  import { availability } from '../lib/availability';
  import { hostPath, isDraining, type Host } from '../lib/hosts';
  import { shellQuote } from '../lib/shell';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import PlanDialog from './PlanDialog.svelte';
  import DrainPlan from './DrainPlan.svelte';

  const { host, ondone }: { host: Host; ondone: () => void } = $props();
  let asking = $state<'drain' | 'undrain' | null>(null);
  let stop = $state(false);
  const onclose = (): void => void (asking = null);
</script>

{#if isDraining(host)}<button type="button" class="button" onclick={() => (asking = 'undrain')}>Undrain</button>{/if}
{#if host.mode !== 'maintenance'}
  <button type="button" class="button" onclick={() => ([asking, stop] = ['drain', isDraining(host)])}>{isDraining(host) ? 'Stop remaining replicas' : 'Drain'}</button>
{/if}

{#if asking === 'drain'}
  <ConfirmDialog
    title="{stop ? 'Stop replicas on' : 'Drain'} {host.name}?" action={stop ? 'Stop replicas' : 'Drain host'} danger={stop}
    command="muster hosts drain {shellQuote(host.name)}{stop ? ' --stop' : ''}" act={() => availability.drain(host.id, stop).then(ondone)} {onclose}>
    <DrainPlan host={host.id} />
    <p>{stop ? 'These replicas stay stopped until you undrain the host. The drain must be complete first.' : 'Replicas that cannot move keep running. You can stop them afterwards.'}</p>
  </ConfirmDialog>
{:else if asking === 'undrain'}
  <PlanDialog request={planOf(`${hostPath(host.id)}/undrain`)} title="Undrain {host.name}?" action="Undrain host" command="muster hosts undrain {shellQuote(host.name)}" act={() => availability.undrain(host.id).then(ondone)} {onclose} />
{/if}

<!-- What can be done to a host: rename it, place nothing new on it, end its caution after a restore, put another machine
     in its place, remove it. Each says what it does before it is done. -->
<script lang="ts">
  import { planOfDelete } from '../lib/plans';
  import { setCommand, whyNotChange, whyNotRemove } from '../lib/host-words';
  import { hostPath, hosts, isDraining, type Host, type HostChange } from '../lib/hosts';
  import { hostHref, router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { count, oneLine } from '../lib/text';
  import ActButton from './ActButton.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Menu from './Menu.svelte';
  import PlanDialog from './PlanDialog.svelte';
  import DrainActions from './DrainActions.svelte';
  import Prose from './Prose.svelte';

  interface Props {
    host: Host;
    etag: string | null;
    /** Reads the host anew: what comes after must know its version. */
    ondone: () => void | Promise<void>;
  }
  const { host, etag, ondone }: Props = $props();
  let asking = $state<'name' | 'mode' | 'adopting' | 'remove' | null>(null);
  let name = $state('');
  /** The version whose name is being edited. */
  let named: string | null = null;
  let force = $state(false);
  const why = $derived(session.whyNot('operator') ?? whyNotChange(host));
  const called = $derived(oneLine(host.name, 40));
  const cordoned = $derived(host.mode === 'cordoned');
  const staying = $derived(host.replicas === 0 ? 'The host has no replicas.' : host.replicas === 1 ? 'Its replica keeps running until it is deployed elsewhere.' : `Its ${count(host.replicas, 'replica')} keep running until they are deployed elsewhere.`);
  const mode = $derived<HostChange>({ mode: cordoned ? 'normal' : 'cordoned' });
  const badName = $derived(/^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$/.test(name) && name.length <= 63 ? null : 'Use up to 63 lowercase letters and digits, with “-” or “.” between them.');

  async function change(what: HostChange): Promise<void> {
    const { value } = await hosts.change(host.id, what, what.name === undefined ? etag : named).finally(ondone);
    if (what.name !== undefined) router.go(hostHref(value), true);
  }

  async function remove(): Promise<void> {
    await hosts.remove(host.id, force).catch(async (cause: unknown) => {
      await ondone();
      throw cause;
    });
    router.go('/hosts');
  }
</script>

<div class="actions">
  {#if !isDraining(host)}<ActButton {why} onclick={() => (asking = 'mode')}>{cordoned ? 'Uncordon' : 'Cordon'}</ActButton>{/if}
  {#if !why}
    <DrainActions {host} {ondone} />
    {#if host.adopting && !session.scope}<ActButton onclick={() => (asking = 'adopting')}>Remove unknown containers</ActButton>{/if}
    {#if host.state === 'offline' && !session.scope}<a class="button" href="/hosts/add?replace={encodeURIComponent(host.name)}">Replace host</a>{/if}
    <Menu>
      {#if !session.scope}<ActButton onclick={() => ((name = host.name), (named = etag), (asking = 'name'))}>Rename</ActButton>{/if}
      <ActButton look="danger" why={whyNotRemove(host)} onclick={() => ((force = false), (asking = 'remove'))}>Remove host</ActButton>
    </Menu>
  {/if}
</div>

{#if asking === 'mode'}
  <ConfirmDialog title="{cordoned ? 'Uncordon' : 'Cordon'} {called}?" action="{cordoned ? 'Uncordon' : 'Cordon'} {called}" command={setCommand(host, mode)} act={() => change(mode)} onclose={() => (asking = null)}>
    {#if cordoned}<p>Future deployments can schedule replicas on this host. Existing replicas are not moved.</p>
    {:else}<p>No new replicas will be scheduled on this host. {staying}</p>{/if}
  </ConfirmDialog>
{:else if asking === 'name'}
  <ConfirmDialog title="Rename host {called}" action="Rename {called}" why={name === host.name ? 'Enter a different name.' : badName} command={setCommand(host, { name })} act={() => change({ name })} onclose={() => (asking = null)}>
    <label>Name <input class="field" bind:value={name} autocomplete="off" spellcheck="false" autocapitalize="none" /></label>
    <p class="muted">Running workloads are not affected. Placement rules that use the old name will no longer match.</p>
  </ConfirmDialog>
{:else if asking === 'adopting'}
  <PlanDialog request={{ method: 'PATCH', path: `${hostPath(host.id)}/plan`, body: { adopting: false } }} title="Remove unknown containers from {called}?" action="Remove containers from {called}" danger typed={host.name} command={setCommand(host, { adopting: false })} act={() => change({ adopting: false })} onclose={() => (asking = null)}>
    <p>The server was restored from a backup and may be missing recent deployments. If you continue, <strong><bdi>{oneLine(host.name)}</bdi></strong> removes every Muster container unknown to this server. Volumes are kept. This cannot be undone.</p>
    {#each host.problems.filter((problem) => problem.includes('--adopting=false')) as problem, at (at)}<p class="muted"><bdi><Prose text={oneLine(problem)} /></bdi></p>{/each}
  </PlanDialog>
{:else if asking === 'remove'}
  <PlanDialog request={planOfDelete(hostPath(host.id), `?force=${force}`)} title="Remove {called}?" action="Remove {called}" danger typed={host.name} command="muster hosts rm {shellQuote(host.name)}{force ? ' --force' : ''}" act={remove} onclose={() => (asking = null)}>
    <p><strong><bdi>{oneLine(host.name)}</bdi></strong> ({host.state}): its token is revoked and its containers are left in place. On the machine, <code>muster agent leave</code> removes what Muster installed. This cannot be undone.</p>
    {#if host.state === 'offline'}<label><input type="checkbox" data-consent bind:checked={force} /> Force: treat its remaining replicas and volumes as lost</label>{/if}
  </PlanDialog>
{/if}

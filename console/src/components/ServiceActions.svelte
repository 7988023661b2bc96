<!-- What can be done with a service: another number of replicas, back to a release, away. Each says before what happens;
     what becomes of it is the deployment's page. -->
<script lang="ts">
  import { deploymentHref, router } from '../lib/router.svelte';
  import { changeWords, between, fullName, scaleWords, toReleaseWords } from '../lib/service-words';
  import { services, type Deployment, type Release, type Service } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { count, oneLine, shortDigests, visible } from '../lib/text';
  import ActButton from './ActButton.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Notice from './Notice.svelte';

  interface Props {
    service: Service;
    releases: Release[];
    /** A release to ask about, as its row in the history says. */
    back?: Release | null;
    onclose: () => void;
  }
  const OPERATIONS = {
    restart: ['Restart', 'Its replicas are recreated, following its update strategy. Volumes are kept.'],
    stop: ['Stop', 'Its replicas are stopped, and it serves no requests until you start it. Volumes are kept.'],
    start: ['Start', 'Its replicas are started again.'],
  } as const;
  const { service, releases, back = null, onclose }: Props = $props();
  let asking = $state<'scale' | 'remove' | keyof typeof OPERATIONS | null>(null);
  let replicas = $state(0);
  /** What was wanted and is so already. */
  let nothing = $state('');

  const role = $derived(session.whyNot('operator'));
  const current = $derived(releases.find((one) => one.current) ?? null);
  const offered = $derived<(keyof typeof OPERATIONS)[]>(service.release === null ? [] : service.state === 'stopped' ? ['start'] : ['restart', 'stop']);
  const former = $derived(releases.find((one) => one.served && one.number < (current?.number ?? Infinity)) ?? null);
  let chosen = $state.raw<Release | null>(null);
  const target = $derived(back ?? chosen);
  const isBack = $derived(target !== null && target.number < (current?.number ?? 0));
  const steps = $derived(target && current ? between(releases, target.number, current.number) : []);
  const bad = $derived(!Number.isInteger(replicas) || replicas < 0 || replicas > 1000 ? 'Enter 0 to 1000 replicas.' : replicas === service.wanted ? 'The replica count is unchanged.' : null);

  function follow(begun: Deployment | undefined, already: string): void {
    if (begun) router.go(deploymentHref(begun.id));
    else nothing = already;
  }
  async function scale(): Promise<void> {
    follow((await services.scale(service.project, service.name, replicas)).value, `already scaled to ${count(replicas, 'replica')}`);
  }
  async function rollBack(reason: string): Promise<void> {
    if (target) follow((await services.rollBack(service.project, service.name, target.number, reason)).value, `already on release ${target.number}`);
  }
  async function remove(): Promise<void> {
    follow((await services.remove(service.project, service.name)).value, 'the service is not running');
  }
  async function operate(operation: keyof typeof OPERATIONS): Promise<void> {
    follow((await services.operate(service.project, service.name, operation)).value, operation === 'start' ? 'the service was not stopped; scale it to add replicas' : 'the service is not running');
  }
  function close(): void {
    asking = null;
    chosen = null;
    onclose();
  }
</script>

{#if nothing}<Notice tone="info" title="No changes: {nothing}." />{/if}
<div class="actions">
  <a class="button" href="/deploy?project={encodeURIComponent(service.project)}">Deploy</a>
  {#if role}<ActButton why={role}>Scale</ActButton>
  {:else}
    <button type="button" class="button" disabled={service.release === null} onclick={() => ((replicas = service.wanted), (asking = 'scale'))}>Scale</button>
    {#each offered as operation (operation)}
      <button type="button" class="button" onclick={() => (asking = operation)}>{OPERATIONS[operation][0]}</button>
    {/each}
    {#if former}<button type="button" class="button" onclick={() => (chosen = former)}>{toReleaseWords(former.number, current?.number ?? null)}</button>{/if}
    <button type="button" class="button danger" onclick={() => (asking = 'remove')}>Remove</button>
  {/if}
</div>

{#if target}
  <ConfirmDialog title={isBack ? `Roll ${fullName(service)} back?` : `Switch ${fullName(service)} to another release?`} action="{isBack ? 'Roll' : 'Switch'} 1 service {isBack ? 'back ' : ''}to release {target.number}" reason command={`muster services rollback ${shellQuote(fullName(service))} --to ${target.number}`} act={rollBack} onclose={close}>
    <p>{fullName(service)} goes {current ? `from release ${current.number}` : ''} to release {target.number} (<bdi>{oneLine(shortDigests(target.image), 120)}</bdi>), one replica at a time. If a new replica fails, the current release is restored.</p>
    {#if steps.some((step) => step.changes.length > 0)}
      <p>{isBack ? 'Changes to revert:' : 'Changes to apply:'}</p>
      <ul class="small">{#each steps as step (step.number)}{#each step.changes as change, at (at)}<li><span class="muted">release {step.number}</span> <bdi>{visible(changeWords(change))}</bdi></li>{/each}{/each}</ul>
    {/if}
    <p class="muted">The next deployment of the project overrides this.</p>
  </ConfirmDialog>
{:else if asking === 'scale'}
  <ConfirmDialog title="Scale {fullName(service)}" action="Scale to {count(bad ? service.wanted : replicas, 'replica')}" why={bad} command={bad ? null : `muster services scale ${shellQuote(fullName(service))}=${replicas}`} act={scale} onclose={close}>
    <label>Replicas <input class="field number" type="number" min="0" max="1000" step="1" bind:value={replicas} /></label>
    {#if !bad}<p>{scaleWords(service, replicas)}</p>{/if}
    {#if !bad && replicas > 1 && service.volumes.length > 0}<p>They share {service.volumes.length === 1 ? 'the volume' : 'the volumes'} <bdi>{service.volumes.join(', ')}</bdi>, so they all run on the same host. This needs <code>x-muster.share_volumes</code>, because two database servers would corrupt the data.</p>{/if}
    <p class="muted">The next deployment of the project restores the count in the Compose file.</p>
  </ConfirmDialog>
{:else if asking === 'remove'}
  <ConfirmDialog title="Remove {fullName(service)}?" action="Remove 1 service" danger typed={fullName(service)} command={`muster services rm ${shellQuote(fullName(service))}`} act={remove} onclose={close}>
    <p>{fullName(service)}: {count(service.replicas.length, 'replica')} {service.replicas.length === 1 ? 'is' : 'are'} stopped and removed. Volumes are kept. The next deployment recreates the service if it is still in the Compose file.</p>
  </ConfirmDialog>
{:else if asking}
  {@const operation = asking}
  {@const [verb, effect] = OPERATIONS[operation]}
  <ConfirmDialog title="{verb} {fullName(service)}?" action="{verb} 1 service" danger={operation === 'stop'} command={`muster services ${operation} ${shellQuote(fullName(service))}`} act={() => operate(operation)} onclose={close}>
    <p>{effect}</p>
  </ConfirmDialog>
{/if}

<style>
  label { display: grid; gap: var(--u1); }
  .number { width: 96px; }
  li { overflow-wrap: anywhere; }
</style>

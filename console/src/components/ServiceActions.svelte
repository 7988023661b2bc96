<!-- What can be done with a service: another number of replicas, back to a release, away. Each says before what happens;
     what becomes of it is the deployment's page. -->
<script lang="ts">
  import { planOf, planOfDelete } from '../lib/plans';
  import { deploymentHref, router } from '../lib/router.svelte';
  import { fullName, toReleaseWords } from '../lib/service-words';
  import { servicePath, services, type Deployment, type Release, type Service } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { count } from '../lib/text';
  import ActButton from './ActButton.svelte';
  import Menu from './Menu.svelte';
  import MoveDialog from './MoveDialog.svelte';
  import PauseOffer from './PauseOffer.svelte';
  import PlanDialog from './PlanDialog.svelte';
  import Notice from './Notice.svelte';

  interface Props {
    service: Service;
    releases: Release[];
    /** A release to ask about, as its row in the history says. */
    back?: Release | null;
    /** Whether there is another host. */
    canMove?: boolean;
    onclose: () => void;
  }
  const OPERATIONS = { restart: 'Restart', stop: 'Stop', start: 'Start' } as const;
  const { service, releases, back = null, canMove = true, onclose }: Props = $props();
  let asking = $state<'scale' | 'move' | 'remove' | keyof typeof OPERATIONS | null>(null);
  let replicas = $state(0);
  let offer = $state<ReturnType<typeof PauseOffer>>();
  /** What was wanted and is so already. */
  let nothing = $state('');

  const role = $derived(session.whyNot('operator'));
  const current = $derived(releases.find((one) => one.current) ?? null);
  const offered = $derived<(keyof typeof OPERATIONS)[]>(service.release === null ? [] : service.state === 'stopped' ? ['start'] : ['restart', 'stop']);
  const former = $derived(releases.find((one) => one.rollback_target) ?? null);
  let chosen = $state.raw<Release | null>(null);
  const target = $derived(back ?? chosen);
  const isBack = $derived(target !== null && target.number < (current?.number ?? 0));
  const path = $derived(servicePath(service.project, service.name));
  const bad = $derived(!Number.isInteger(replicas) || replicas < 0 || replicas > 1000 ? 'Enter 0 to 1000 replicas.' : replicas === service.wanted ? 'The replica count is unchanged.' : null);

  function follow(begun: Deployment | undefined, already: string): void {
    if (begun) router.go(deploymentHref(begun.id));
    else nothing = already;
  }
  async function scale(): Promise<void> {
    follow((await services.scale(service.project, service.name, replicas)).value, `already scaled to ${count(replicas, 'replica')}`);
  }
  async function rollBack(reason: string): Promise<void> {
    await offer?.pauseIfChosen();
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
{#if role}<ActButton why={role}>Scale</ActButton>
{:else}
  <button type="button" class="button" disabled={service.release === null} onclick={() => ((replicas = service.wanted), (asking = 'scale'))}>Scale</button>
  {#if former}<button type="button" class="button" onclick={() => (chosen = former)}>{toReleaseWords(former.number, current?.number ?? null)}</button>{/if}
  <Menu>
    <a class="button" href="/deploy?project={encodeURIComponent(service.project)}">Edit files</a>
    {#each offered as operation (operation)}
      <button type="button" class="button" onclick={() => (asking = operation)}>{OPERATIONS[operation]}</button>
    {/each}
    {#if canMove}<button type="button" class="button" disabled={service.release === null} onclick={() => (asking = 'move')}>Move</button>{/if}
    <button type="button" class="button danger" onclick={() => (asking = 'remove')}>Remove</button>
  </Menu>
{/if}

{#if target}
  <PlanDialog request={planOf(`${path}/rollback`, { to: target.number })} title={isBack ? `Roll ${fullName(service)} back?` : `Switch ${fullName(service)} to another release?`} action="{isBack ? 'Roll' : 'Switch'} 1 service {isBack ? 'back ' : ''}to release {target.number}" reason command={`muster services rollback ${shellQuote(fullName(service))} --to ${target.number}`} act={rollBack} onclose={close}>
    <p class="muted">This lasts until the service is deployed anew, also if variables change.</p>
    <PauseOffer bind:this={offer} project={service.project} />
  </PlanDialog>
{:else if asking === 'scale'}
  <PlanDialog request={bad ? null : planOf(`${path}/scale`, { replicas })} title="Scale {fullName(service)}" action="Scale to {count(bad ? service.wanted : replicas, 'replica')}" why={bad} command={bad ? null : `muster services scale ${shellQuote(fullName(service))}=${replicas}`} act={scale} onclose={close}>
    <label>Replicas <input class="field number" type="number" min="0" max="1000" step="1" bind:value={replicas} /></label>
    <p class="muted">The count in the Compose file returns when the service is deployed anew.</p>
  </PlanDialog>
{:else if asking === 'move'}
  <MoveDialog project={service.project} service={service.name} onclose={close} />
{:else if asking === 'remove'}
  <PlanDialog request={planOfDelete(path)} title="Remove {fullName(service)}?" action="Remove 1 service" danger typed={fullName(service)} command={`muster services rm ${shellQuote(fullName(service))}`} act={remove} onclose={close} />
{:else if asking}
  {@const operation = asking}
  {@const verb = OPERATIONS[operation]}
  <PlanDialog request={planOf(`${path}/${operation}`)} title="{verb} {fullName(service)}?" action="{verb} 1 service" danger={operation === 'stop'} command={`muster services ${operation} ${shellQuote(fullName(service))}`} act={() => operate(operation)} onclose={close} />
{/if}

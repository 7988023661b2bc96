<!-- Returns a project, or one of its services, to an earlier state. The server's plan says which. -->
<script lang="ts">
  import { changesServices, isDestructive, planOf, whyNotDeploy } from '../lib/plans';
  import { deploymentHref, router } from '../lib/router.svelte';
  import { projectPath, servicePath, services, type Plan } from '../lib/services';
  import { count } from '../lib/text';
  import Notice from './Notice.svelte';
  import PauseOffer from './PauseOffer.svelte';
  import PlanDialog from './PlanDialog.svelte';

  interface Props {
    project: string;
    /** The deployment to return to; null for the last state that worked. */
    to: string | null;
    onclose: () => void;
  }
  const { project, to, onclose }: Props = $props();
  /** A service's name; empty for the whole project. */
  let choice = $state('');
  let plan = $state.raw<Plan | null>(null);
  let offer = $state<ReturnType<typeof PauseOffer>>();
  let projectPlan = $state.raw<Plan | null>(null);

  const differing = $derived(projectPlan?.services.filter(({ change }) => change !== 'unchanged') ?? []);
  const releases = $derived(differing.flatMap(({ name, change, release }) => (release && change !== 'new' ? [{ name, release }] : [])));
  const single = $derived(releases.find(({ name }) => name === choice));
  const others = $derived(differing.map(({ name }) => name).filter((name) => name !== choice));
  const request = $derived(single ? planOf(`${servicePath(project, single.name)}/rollback`, { to: single.release }) : planOf(`${projectPath(project)}/rollback`, { to }));
  const changed = $derived(plan?.services.filter(({ change }) => change !== 'unchanged') ?? []);
  const why = $derived(whyNotDeploy(plan) ?? (plan && changesServices(plan) ? null : 'This would change nothing.'));

  function show(next: Plan | null): void {
    plan = next;
    if (next?.undoes) projectPlan = next;
  }

  async function start(): Promise<void> {
    await offer?.pauseIfChosen();
    const { value: started } = single
      ? await services.rollBack(project, single.name, single.release, 'roll back')
      : await services.rollBackProject(project, { to, data: false, undoes: plan?.undoes ?? null });
    if (started) router.go(deploymentHref(started.id));
  }
</script>

<PlanDialog
  title={to ? `Roll back to deployment ${to}?` : `Roll back ${project}?`} action={changed.length > 0 ? `Roll back ${count(changed.length, 'service')}` : 'Roll back'}
  {request} onplan={show} danger={isDestructive(plan)} {why} act={start} {onclose}>
  {#if differing.length > 1 && releases.length > 0}
    <label>What to roll back
      <select class="field" bind:value={choice}>
        <option value="">The whole project</option>
        {#each releases as { name, release } (name)}<option value={name}>{name}, to release {release}</option>{/each}
      </select>
    </label>
    {#if single}<p class="muted">The service gets its earlier image and settings until it is deployed anew. Data stays as it is.</p>{/if}
  {/if}
  {#if single}<Notice tone="warn" title="This does not change {others.join(', ')}, which a later deployment also updated." />{/if}
  <PauseOffer bind:this={offer} {project} />
</PlanDialog>

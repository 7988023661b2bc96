<!-- Returns a project, or one of its services, to what an earlier deployment left running. -->
<script lang="ts">
  import { onMount, untrack } from 'svelte';
  import { asApiError, type ApiError } from '../lib/api';
  import { changesServices, planOf, whyNotDeploy } from '../lib/plans';
  import { restoredVariables, type Rollback } from '../lib/rollback';
  import { deploymentHref, router } from '../lib/router.svelte';
  import { projectPath, servicePath, services, type Plan } from '../lib/services';
  import { count } from '../lib/text';
  import { describeChanges, projectVariables, type VariableChanges } from '../lib/variables';
  import Fault from './Fault.svelte';
  import Notice from './Notice.svelte';
  import PlanDialog from './PlanDialog.svelte';

  const { rollback, onclose }: { rollback: Rollback; onclose: () => void } = $props();
  /** The dialog stays about what it showed when it opened. */
  const { target: { id, project }, services: differing } = untrack(() => rollback);
  const releases = differing.flatMap(({ name, release }) => (release === null ? [] : [{ name, release }]));
  const message = `Roll back to deployment ${id}`;
  /** Null if the deployment has no files of its own, as after scaling: older ones would not reproduce it. */
  let files = $state.raw<{ variables: VariableChanges } | null>(null);
  let loading = $state(true);
  let error = $state.raw<ApiError | null>(null);
  /** A service's name, or empty for the whole project. */
  let choice = $state('');
  let restoresVariables = $state(true);
  let plan = $state.raw<Plan | null>(null);

  onMount(async () => {
    try {
      const [earlier, current, own] = await Promise.all([services.source(project, id), services.source(project), projectVariables(project)]);
      if (current && earlier?.complete && earlier.deployment === id) files = { variables: restoredVariables(earlier, current, own) };
    } catch (cause) {
      error = asApiError(cause);
    }
    // A release is exact, even if its tag or a secret has changed since.
    if (!files || differing.length === 1) choice = releases[0]?.name ?? '';
    loading = false;
  });

  const service = $derived(releases.find(({ name }) => name === choice));
  const body = $derived({ redeploy: { deployment: id, variables: restoresVariables ? files?.variables : {} }, message });
  const request = $derived(service ? planOf(`${servicePath(project, service.name)}/rollback`, { to: service.release }) : files && planOf(projectPath(project), body));
  const changed = $derived(plan?.services.filter(({ change }) => change !== 'unchanged') ?? []);
  const untouched = $derived(differing.map(({ name }) => name).filter((name) => !changed.some((one) => one.name === name)));
  const why = $derived.by(() => {
    if (loading) return 'Loading the earlier files.';
    if (!request) return 'Open an earlier deployment, and roll back to that.';
    return whyNotDeploy(plan) ?? (plan && changesServices(plan) ? null : 'This would change nothing.');
  });

  async function start(): Promise<void> {
    const { value: started } = await (service ? services.rollBack(project, service.name, service.release, message) : services.deploy(project, body));
    if (started) router.go(deploymentHref(started.id));
  }
</script>

<PlanDialog
  title="{message}?" action={changed.length > 0 ? `Roll back ${count(changed.length, 'service')}` : 'Roll back'} {request} onplan={(next) => (plan = next)}
  danger={Boolean(plan?.destructive?.length) || changed.some(({ change }) => change === 'removed')} {why} act={start} {onclose}>
  <Fault what="Could not load the earlier files" {error} />
  <div class="form">
    {#if request}
      <label>What to roll back
        <select class="field" bind:value={choice}>
          {#if files}<option value="">The whole project, from its earlier files</option>{/if}
          {#each releases as { name, release } (name)}<option value={name}>{name}, to release {release}</option>{/each}
        </select>
      </label>
    {/if}
    {#if !loading && !files && !error}<p class="muted">Deployment {id} has no stored files of its own, so only existing services can return to it, one at a time.</p>{/if}
    {#if service}<p class="muted">The service gets its earlier image and settings. Data, stored files and variables stay, so the next deployment overrides this.</p>
    {:else if files}
      {#if Object.keys(files.variables).length > 0}
        <label><input type="checkbox" bind:checked={restoresVariables} /> Also restore variables: {describeChanges(files.variables)}</label>
      {/if}
      <p class="muted">Data and project secrets stay. An image tag that has moved since does not return to its earlier image.</p>
    {/if}
  </div>
  {#if plan && untouched.length > 0}<Notice tone="warn" title="This does not change {untouched.join(', ')}, which a later deployment also updated." />{/if}
</PlanDialog>

<!-- Returns a project, or one of its services, to what an earlier deployment left running. -->
<script lang="ts">
  import { onMount, untrack } from 'svelte';
  import { asApiError, type ApiError } from '../lib/api';
  import { changesServices, isDestructive, planOf, whyNotDeploy } from '../lib/plans';
  import { restoredVariables, type Rollback } from '../lib/rollback';
  import { deploymentHref, router } from '../lib/router.svelte';
  import { deploymentPath, projectPath, servicePath, services, type Plan } from '../lib/services';
  import { count } from '../lib/text';
  import { describeChanges, projectVariables, type VariableChanges } from '../lib/variables';
  import Fault from './Fault.svelte';
  import Notice from './Notice.svelte';
  import PlanDialog from './PlanDialog.svelte';

  const { rollback, onclose }: { rollback: Rollback; onclose: () => void } = $props();
  /** The dialog stays about what it showed when it opened. */
  const { target: { id, project }, services: differing, undo } = untrack(() => rollback);
  const releases = differing.flatMap(({ name, release }) => (release === null ? [] : [{ name, release }]));
  const message = `Roll back to deployment ${id}`;
  /** Null if the deployment has no files of its own, as after scaling: older ones would not reproduce it. */
  let files = $state.raw<{ variables: VariableChanges } | null>(null);
  let loading = $state(true);
  let error = $state.raw<ApiError | null>(null);
  let choice = $state.raw<'undo' | 'files' | (typeof releases)[number]>();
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
    if (undo) choice = 'undo';
    else choice = files && (differing.length > 1 || releases.length === 0) ? 'files' : releases[0];
    loading = false;
  });

  const variableChanges = $derived(describeChanges(files?.variables ?? {}));
  const way = $derived.by(() => {
    if (typeof choice === 'object') {
      const { name, release } = choice;
      return { request: planOf(`${servicePath(project, name)}/rollback`, { to: release }), run: () => services.rollBack(project, name, release, message) };
    }
    if (choice === 'undo' && undo) return { request: planOf(`${deploymentPath(undo)}/undo`), run: () => services.undo(undo) };
    const body = { redeploy: { deployment: id, variables: restoresVariables ? files?.variables : {} }, message };
    return choice ? { request: planOf(projectPath(project), body), run: () => services.deploy(project, body) } : null;
  });
  const request = $derived(way?.request ?? null);
  const changed = $derived(plan?.services.filter(({ change }) => change !== 'unchanged') ?? []);
  const untouched = $derived(differing.map(({ name }) => name).filter((name) => !changed.some((one) => one.name === name)));
  const why = $derived.by(() => {
    if (loading) return 'Loading the earlier files.';
    if (!request) return 'Open an earlier deployment, and roll back to that.';
    return whyNotDeploy(plan) ?? (plan && changesServices(plan) ? null : 'This would change nothing.');
  });

  async function start(): Promise<void> {
    const started = (await way?.run())?.value;
    if (started) router.go(deploymentHref(started.id));
  }
</script>

<PlanDialog
  title="{message}?" action={changed.length > 0 ? `Roll back ${count(changed.length, 'service')}` : 'Roll back'} {request} onplan={(next) => (plan = next)}
  danger={isDestructive(plan)} {why} act={start} {onclose}>
  <Fault what="Could not load the earlier files" {error} />
  <div class="form">
    {#if request}
      <label>What to roll back
        <select class="field" bind:value={choice}>
          {#if undo}<option value="undo">The whole project</option>{/if}
          {#if files && (!undo || variableChanges)}<option value="files">The whole project, from its earlier files</option>{/if}
          {#each releases as one (one.name)}<option value={one}>{one.name}, to release {one.release}</option>{/each}
        </select>
      </label>
    {/if}
    {#if !loading && !undo && !files && !error}<p class="muted">Deployment {id} has no stored files of its own, so only existing services can return to it, one at a time.</p>{/if}
    {#if typeof choice === 'object'}<p class="muted">The service gets its earlier image and settings until it is deployed anew. Data stays as it is.</p>
    {:else if choice === 'files'}
      {#if variableChanges}
        <label><input type="checkbox" bind:checked={restoresVariables} /> Also restore variables: {variableChanges}</label>
      {/if}
      <p class="muted">Data and project secrets stay. An image tag that has moved since does not return to its earlier image.</p>
    {/if}
  </div>
  {#if plan && untouched.length > 0}<Notice tone="warn" title="This does not change {untouched.join(', ')}, which a later deployment also updated." />{/if}
</PlanDialog>

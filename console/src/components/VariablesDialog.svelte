<!-- Edits all variables of a project, and deploys its stored files once with the changes. -->
<script lang="ts">
  import { VariablesForm } from '../lib/parsed-variables.svelte';
  import { changesServices, isDestructive, planOf, whyNotDeploy } from '../lib/plans';
  import { deploymentHref, router } from '../lib/router.svelte';
  import { deployWords } from '../lib/service-words';
  import { projectPath, services, type Plan } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { oneLine } from '../lib/text';
  import { editableVariables, isGeneratedPassword, valuesOf } from '../lib/variables';
  import Fault from './Fault.svelte';
  import PlanDialog from './PlanDialog.svelte';
  import VariablesField from './VariablesField.svelte';

  interface Props {
    project: string;
    /** The deployment whose files to deploy, instead of the current ones. */
    deployment?: string;
    onclose: () => void;
  }
  const { project, deployment, onclose }: Props = $props();
  const form = new VariablesForm(async () => {
    const [list, source] = await Promise.all([services.variables(project), services.source(project, deployment)]);
    const own = valuesOf(list);
    return { own, shown: editableVariables(own, source?.variables ?? {}), deployable: source?.complete ?? false, version: list.etag };
  });
  let plan = $state.raw<Plan | null>(null);

  const { stored, values, changes, description } = $derived(form);
  const unremovable = $derived(values ? Object.keys(stored?.shown ?? {}).filter((name) => !(name in values) && !(name in changes)) : []);
  const body = $derived({ redeploy: { deployment, variables: changes }, message: oneLine(`Variables: ${description}`) });
  const why = $derived(stored?.deployable === false && session.scope ? 'A user with a scope can change variables once the project has been deployed.' : form.why);
  const request = $derived(stored?.deployable && !why ? planOf(projectPath(project), body) : null);

  /** A deployment that changes no service still saves the variables, and unlike PATCH it is allowed within a scope. */
  async function save(): Promise<void> {
    if (!stored?.deployable) {
      await services.changeVariables(project, changes, stored?.version);
      return;
    }
    const { value: started } = await services.deploy(project, body, stored.version);
    if (started) router.go(deploymentHref(started.id));
  }
</script>

<PlanDialog
  title="Edit variables" action={plan && changesServices(plan) ? deployWords(plan) : 'Save variables'} danger={isDestructive(plan)}
  {request} onplan={(next) => (plan = next)} why={why ?? (request && whyNotDeploy(plan))} act={save} {onclose}>
  <Fault what="Could not load variables" error={form.loading.error} />
  {#if stored}
    <VariablesField bind:text={form.text} error={form.parsed.current?.error ?? null} rows={10} />
    {#if deployment}<p class="muted">This deploys the files of deployment {deployment} again, with your changes.</p>{/if}
    {#if Object.keys(stored.own).some(isGeneratedPassword)}<p class="muted">Generated database passwords are kept, and not shown. So are other generated values.</p>{/if}
    <p class="muted">A value can refer to a database, an address or a generated secret, as in <code>{'APP_URL=${MUSTER_WEB_URL}'}</code>.</p>
    {#if unremovable.length > 0}<p class="muted">Kept, because they came with the deployment: {oneLine(unremovable.join(', '))}.</p>{/if}
    {#if description}
      <p><strong>Changes:</strong> {description}.</p>
      <p class="muted">{stored.deployable ? 'These values override those that a later deployment sends.' : 'They take effect with the next deployment.'}</p>
    {/if}
    {#if plan && !changesServices(plan)}<p class="muted">No service changes.</p>{/if}
  {/if}
</PlanDialog>

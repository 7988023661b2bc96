<!-- Sets or removes one project variable. The project's stored source is planned with the change, and deployed if it differs. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { PlanCheck } from '../lib/plan-check.svelte';
  import { deploymentHref, router } from '../lib/router.svelte';
  import { deployWords } from '../lib/service-words';
  import { services } from '../lib/services';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Fault from './Fault.svelte';
  import Notice from './Notice.svelte';
  import PlanList from './PlanList.svelte';

  interface Props {
    project: string;
    /** An empty name adds a variable, and a null value removes one. */
    variable: { name: string; value: string | null };
    /** Whether the server has a source that it can deploy again. */
    deployable: boolean;
    ondone: () => void;
    onclose: () => void;
  }
  const { project, variable, deployable, ondone, onclose }: Props = $props();
  let { name, value } = $state(untrack(() => ({ ...variable })));
  const removing = $derived(variable.value === null);
  const valid = $derived(/^[A-Za-z_]\w*$/.test(name));
  const wish = $derived({ redeploy: { variables: { [name]: value } }, message: `${removing ? 'Remove' : 'Set'} ${name}` });
  const check = new PlanCheck();
  $effect(() => {
    const wanted = deployable && valid ? wish : null;
    untrack(() => check.soon(project, wanted));
    return () => check.end();
  });
  const { plan, problems, faults, error } = $derived(check.outlook);
  const changed = $derived(plan?.services.filter(({ change }) => change !== 'unchanged') ?? []);
  const obstacles = $derived(plan?.refusals ?? [...problems.filter(({ severity }) => severity === 'error').map(({ message }) => message), ...faults]);
  const why = $derived.by(() => {
    if (!valid) return 'Enter a name of letters, digits and "_".';
    if (check.state === 'checking') return 'Computing the plan.';
    return error || obstacles.length > 0 ? 'The project cannot be deployed with this change.' : null;
  });

  async function act(): Promise<void> {
    const begun = changed.length > 0 ? (await services.deploy(project, wish)).value : void (await services.changeVariables(project, { [name]: value }));
    if (begun) router.go(deploymentHref(begun.id));
    else ondone();
  }
</script>

<ConfirmDialog
  title={removing ? `Remove ${name}?` : variable.name ? `Change ${name}` : 'Add a variable'} action={plan && changed.length > 0 ? deployWords(plan) : removing ? 'Remove variable' : 'Save variable'}
  danger={removing || Boolean(plan?.destructive?.length)} {why} {act} {onclose}>
  <div class="form">
    {#if !variable.name}<label>Name <input class="field" bind:value={name} autocomplete="off" autocapitalize="characters" spellcheck="false" /></label>{/if}
    {#if !removing}<label>Value <textarea class="field mono" rows="2" bind:value autocomplete="off" autocapitalize="none" spellcheck="false"></textarea></label>{/if}
  </div>
  {#if /^MUSTER_(POSTGRES|MARIADB)_PASSWORD$/.test(variable.name)}
    <Notice tone="warn" title="The database keeps the password that it was created with.">Change it there first, or the app cannot connect.</Notice>
  {/if}
  <div aria-live="polite">
    <Fault what="Could not compute the plan" {error} />
    {#each obstacles as obstacle, at (at)}<Notice tone="bad" title={obstacle} />{/each}
    {#if plan && changed.length > 0}<PlanList plan={{ ...plan, services: changed }} />
    {:else if plan}<p class="muted">No service changes.</p>
    {:else if !deployable}<p class="muted">The change takes effect with the next deployment.</p>{/if}
  </div>
  {#if !removing}<p class="muted">The project keeps this value. It overrides one that a later deployment sends.</p>{/if}
</ConfirmDialog>

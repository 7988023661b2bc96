<!-- Shows the plan of a project's deployment, then starts it and opens its page. -->
<script lang="ts">
  import type { ComponentProps } from 'svelte';
  import { changesServices, isDestructive, planOf, whyNotDeploy } from '../lib/plans';
  import { deploymentHref, router } from '../lib/router.svelte';
  import { deployWords } from '../lib/service-words';
  import { projectPath, services, type Plan, type Wish } from '../lib/services';
  import PlanDialog from './PlanDialog.svelte';

  interface Props extends Pick<ComponentProps<typeof PlanDialog>, 'title' | 'command' | 'onclose' | 'children'> {
    project: string;
    body: Wish;
    /** Why a plan that changes no service cannot be confirmed, or the button that confirms it. */
    unchanged: { why?: string; action?: string };
  }
  const { project, body, unchanged, ...rest }: Props = $props();
  let plan = $state.raw<Plan | null>(null);
  const changes = $derived(plan && changesServices(plan) ? deployWords(plan) : null);

  async function deploy(): Promise<void> {
    const { value: started } = await services.deploy(project, body);
    if (started) router.go(deploymentHref(started.id));
  }
</script>

<PlanDialog
  {...rest} action={changes ?? unchanged.action ?? 'Deploy'} danger={isDestructive(plan)} request={planOf(projectPath(project), body)} onplan={(next) => (plan = next)}
  why={whyNotDeploy(plan) ?? (changes ? null : unchanged.why)} act={deploy} />

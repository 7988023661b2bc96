<!-- A confirmation that shows the server's plan. The action waits until the plan for the current input is shown. -->
<script lang="ts">
  import type { ComponentProps, Snippet } from 'svelte';
  import { Answer } from '../lib/answer.svelte';
  import { plans, type PlanRequest } from '../lib/plans';
  import type { Plan } from '../lib/services';
  import { shortDigests, visible } from '../lib/text';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Fault from './Fault.svelte';
  import Impact from './Impact.svelte';
  import Notice from './Notice.svelte';
  import PlanList from './PlanList.svelte';
  import Prose from './Prose.svelte';

  interface Props extends Omit<ComponentProps<typeof ConfirmDialog>, 'children'> {
    /** Null while the input is incomplete. */
    request: PlanRequest | null;
    /** Reports the hosting plan that is shown, or null while there is none. */
    onplan?: (plan: Plan | null) => void;
    children?: Snippet;
  }
  const { request, onplan, children, why = null, act, ...rest }: Props = $props();
  /** The request whose plan is being carried out. The action changes the page's data, which must not be planned anew. */
  let confirmed = $state.raw<PlanRequest | null>(null);
  const answer = new Answer(() => confirmed ?? request, (asked) => plans.load(asked));
  const plan = $derived(answer.value);
  $effect(() => {
    onplan?.(plan && 'services' in plan ? plan : null);
  });

  async function carryOut(reason: string): Promise<void> {
    confirmed = $state.snapshot(request);
    try {
      await act(reason);
    } finally {
      confirmed = null;
    }
  }
</script>

<ConfirmDialog {...rest} act={carryOut} why={why ?? (answer.isPending ? 'Planning…' : null)}>
  {@render children?.()}
  <Fault what="Could not plan this change" error={answer.error} />
  {#if plan?.summary}<p><bdi><Prose text={visible(shortDigests(plan.summary))} /></bdi></p>{/if}
  {#if plan && 'services' in plan}
    {@const services = plan.services.filter(({ change }) => change !== 'unchanged')}
    {#if plan.refusals.length > 0}
      <Notice tone="bad" title="This change is refused">{#each plan.refusals as line, at (at)}<p><bdi><Prose text={visible(line)} /></bdi></p>{/each}</Notice>
    {/if}
    <PlanList plan={{ ...plan, services }} />
    <!-- The text begins with the destructive effects, which PlanList has shown. -->
    {#each [...(plan.services.length === 0 ? plan.text.slice(plan.destructive.length) : []), ...plan.warnings] as line, at (at)}
      <p class="muted"><bdi><Prose text={visible(line)} /></bdi></p>
    {/each}
  {:else}<Impact impact={plan ?? undefined} />{/if}
</ConfirmDialog>

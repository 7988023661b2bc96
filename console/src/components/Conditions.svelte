<!-- What is wrong with one object: a notice for each condition that needs attention. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { concerns, type Condition } from '../lib/conditions';
  import { isOutOfScope } from '../lib/navigation';
  import { pageOfStep } from '../lib/next-step';
  import { router } from '../lib/router.svelte';
  import Age from './Age.svelte';
  import ConditionText from './ConditionText.svelte';
  import ManualLink from './ManualLink.svelte';
  import Notice from './Notice.svelte';

  /** `all` also shows what is inactive or under way. */
  const { conditions = [], all = false, actions }: { conditions: Condition[] | undefined; all?: boolean; actions?: Snippet<[Condition]> } = $props();
</script>

{#each all ? conditions.filter(({ status }) => status !== 'true') : concerns({ conditions }) as condition, index (index)}
  {@const next = pageOfStep(condition.next_step, router.path)}
  <Notice tone={condition.health === 'critical' ? 'bad' : condition.health === 'warning' ? 'warn' : 'info'} title={condition.message}>
    <ConditionText {condition} />
    {#if next && !isOutOfScope(next.href)}<p><a class="button" href={next.href}>{next.label}</a></p>{/if}
    {@render actions?.(condition)}
    <p class="muted">{#if condition.since}Began <Age time={condition.since} />.{/if} <ManualLink about={{ rule: condition.rule }} /></p>
  </Notice>
{/each}

<!-- What is wrong with one object: a notice for each condition that needs attention. -->
<script lang="ts">
  import { concerns, type Condition } from '../lib/conditions';
  import Age from './Age.svelte';
  import ConditionText from './ConditionText.svelte';
  import ManualLink from './ManualLink.svelte';
  import Notice from './Notice.svelte';

  /** `all` also shows what is inactive or under way. */
  const { conditions = [], all = false }: { conditions: Condition[] | undefined; all?: boolean } = $props();
</script>

{#each all ? conditions.filter(({ status }) => status !== 'true') : concerns({ conditions }) as condition, index (index)}
  <Notice tone={condition.health === 'critical' ? 'bad' : condition.health === 'warning' ? 'warn' : 'info'} title={condition.message}>
    <ConditionText {condition} />
    <p class="muted">{#if condition.since}Began <Age time={condition.since} />.{/if} <ManualLink about={{ rule: condition.rule }} /></p>
  </Notice>
{/each}

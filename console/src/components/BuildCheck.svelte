<!-- The check of a package's build against its agents' configurations, and the choice of revisions that move with it. -->
<script lang="ts">
  import { Answer } from '../lib/answer.svelte';
  import { assignments, type CarriedConfig, type Plan } from '../lib/assignments';
  import type { Schema } from '../lib/openapi';
  import { count, oneLine } from '../lib/text';
  import Fault from './Fault.svelte';
  import Notice from './Notice.svelte';

  interface Props {
    plan: Pick<Plan, 'config' | 'revision' | 'selector' | 'priority'>;
    assignment?: string | null;
    /** Gets the configurations that the rollout is to carry. */
    onchange: (configs: CarriedConfig[]) => void;
  }
  const { plan, assignment = null, onchange }: Props = $props();
  const POLL_MS = 1000;
  const MAX_POLLS = 60;
  /** The configurations whose latest revision moves with the build. */
  let latest = $state<string[]>([]);
  let renames = $state(false);
  let asked = 0;

  const answer = new Answer(
    () => ({ config: plan.config, revision: plan.revision, selector: plan.selector, priority: plan.priority, batch_percent: 100, configs: latest.map((config) => ({ config })) }),
    async (question: Plan) => {
      const turn = ++asked;
      let check = await assignments.checkBuild(question, assignment);
      for (let polls = 0; check?.pending && polls < MAX_POLLS; polls += 1) {
        await new Promise((resolve) => setTimeout(resolve, POLL_MS));
        if (turn !== asked) break;
        check = await assignments.checkBuild(question, assignment);
      }
      return check;
    },
  );
  const results = $derived(answer.value?.results ?? []);
  const offer = $derived(answer.value?.offer ?? []);
  const renamed = $derived(offer.filter((one) => one.renames?.length));
  const rejected = $derived(results.filter((one) => (one.with_offer ?? one.verdict).state === 'invalid'));
  const correctable = $derived([...latest, ...rejected.flatMap((one) => one.configs.map(({ config }) => config))].filter((name, at, all) => all.indexOf(name) === at));

  $effect(() => onchange(renames && offer.length > 0 ? offer : latest.map((config) => ({ config }))));
  $effect(() => () => {
    asked += 1;
    onchange([]);
  });

  function subject({ configs, agents }: Schema['BuildCheckResult']): string {
    const names = configs.map(({ config, revision }) => `${config} revision ${revision}`).join(' + ');
    return `${names || 'the agents’ own configuration'} (${count(agents, 'agent')})`;
  }
  function toggle(name: string): void {
    latest = latest.includes(name) ? latest.filter((other) => other !== name) : [...latest, name];
  }
</script>

{#if answer.isPending}<p class="muted">Checking the build on agents.</p>{/if}
<Fault what="Could not check the build" error={answer.error} />
{#each results as result, at (at)}
  {@const { state: outcome, agent, detail } = (renames ? result.with_offer : null) ?? result.verdict}
  {@const what = subject(result) + (renames && result.with_offer ? ' with the renames' : '')}
  {#if outcome === 'invalid' || outcome === 'not installable'}
    <Notice tone="bad" title={outcome === 'invalid' ? `The build rejects ${what}` : `The build cannot be installed for ${what}`}>
      <p><bdi>{oneLine(agent ?? '', 80)}: {oneLine(detail ?? '', 1200)}</bdi></p>
      {#if !renames && result.with_offer?.state === 'valid'}<p>It accepts a revision with the renames below.</p>{/if}
    </Notice>
  {:else if outcome === 'valid'}<p>The build accepts {what}.</p>
  {:else}<p class="muted">Not checked for {what}: {oneLine(detail ?? 'the download has not finished', 300)}.</p>{/if}
{/each}
{#if renamed.length > 0}
  <label><input type="checkbox" bind:checked={renames} /> Save revisions with these renames, and move them with the build</label>
  <ul>
    {#each renamed as one, at (at)}<li>{one.config}: {(one.renames ?? []).map(({ from, to }) => `${from} to ${to}`).join(', ')}</li>{/each}
  </ul>
{/if}
{#each correctable as name (name)}
  <label><input type="checkbox" checked={latest.includes(name)} onchange={() => toggle(name)} /> Move the latest revision of {name} with the build</label>
{/each}

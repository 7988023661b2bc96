<!-- Composing an assignment: what, to whom, in which steps; whom it reaches is shown before the button, which says it. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import BuildCheck from '../components/BuildCheck.svelte';
  import Fault from '../components/Fault.svelte';
  import Form from '../components/Form.svelte';
  import GateCoverage from '../components/GateCoverage.svelte';
  import Impact from '../components/Impact.svelte';
  import PlanWarnings from '../components/PlanWarnings.svelte';
  import MissingComponents from '../components/MissingComponents.svelte';
  import Notice from '../components/Notice.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import PreviewTable from '../components/PreviewTable.svelte';
  import Prose from '../components/Prose.svelte';
  import Section from '../components/Section.svelte';
  import SelectorInput from '../components/SelectorInput.svelte';
  import StrategyFields from '../components/StrategyFields.svelte';
  import { api, type Assignment, type Strategy } from '../lib/api';
  import { kindOf, namesLike, revisionName, revisionsOf, type RevisionChoice } from '../lib/assignable';
  import { assignments, planCommand, rollHref, takenOver, upgradeCommand, type CarriedConfig, type Plan } from '../lib/assignments';
  import { fleet } from '../lib/fleet.svelte';
  import { batchWords, selectorWords, stageWords } from '../lib/rollout-words';
  import { assignmentHref, configHref, router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl } from '../lib/shell';
  import { changedFields, formOf, formProblem, strategyOf } from '../lib/strategy';
  import { Submission } from '../lib/submission.svelte';
  import { count, matching, number, oneLine, visible } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  const asked = new URLSearchParams(router.search);
  let plan = $state<Plan>({
    config: asked.get('config') ?? '', revision: Number(asked.get('revision')) || null, selector: asked.get('selector') ?? '', priority: Number(asked.get('priority')) || 0,
    batch_percent: Number(asked.get('batch')) || 10,
  });
  let form = $state(formOf({}, asked));
  const strategy = $derived<Strategy>(formProblem(form) ? {} : strategyOf(form));
  const staged = $derived(Boolean(strategy.stages?.length || strategy.canary));
  let layer = $state(asked.get('layer') === 'true');
  let configs = $state.raw<CarriedConfig[]>([]);
  /** The plan as the API takes it, which names a layer "layer/NAME". */
  const sent = $derived({ ...plan, config: layer && plan.config ? `layer/${plan.config}` : plan.config, strategy, configs });
  let known = $state.raw<Assignment[]>([]);
  let names = $state.raw<string[]>([]);
  let revisions = $state.raw<RevisionChoice[]>([]);
  const loading = new Submission();
  const wanted = $derived(JSON.stringify([sent.config, plan.revision, plan.selector, plan.priority, strategy, staged && plan.batch_percent, configs]));
  /** The preview, with the plan that it is of. It stays while the next one loads. */
  const previewed = new Watched(async () => (plan.config ? { of: wanted, preview: await assignments.preview(sent) } : null), { gapMs: 1500 });
  $effect(() => previewed.follow('agents', 'assignments'));
  const preview = $derived(previewed.value?.preview ?? null);
  const fault = $derived(previewed.error);
  const kind = $derived(kindOf(plan.config));
  const fresh = $derived(previewed.value?.of === wanted);
  const selectorFault = $derived(fault?.field === 'selector' ? fault : null);

  async function load(): Promise<void> {
    // Which assignment gives what is a help; without it the rest is as true.
    void assignments.list({}).then(({ items }) => (known = items), () => {});
    names = await namesLike(plan.config);
    if (plan.config === '' && names.length === 1) plan.config = names[0] ?? '';
  }

  $effect(() => untrack(() => void loading.run(load)));
  $effect(() => {
    const name = plan.config;
    revisions = [];
    if (name) void revisionsOf(name).then((items) => (revisions = items), () => {});
  });
  $effect(() => {
    void wanted;
    const timer = setTimeout(() => void previewed.now(), 300);
    // The address holds the plan, so that a reload or a link gives it again.
    const kept = new URLSearchParams(Object.entries({ config: plan.config, layer: layer ? 'true' : '', revision: plan.revision === null ? '' : String(plan.revision), selector: plan.selector, priority: plan.priority ? String(plan.priority) : '', batch: plan.batch_percent === 10 ? '' : String(plan.batch_percent), ...changedFields(form, {}) }).filter(([, value]) => value));
    untrack(() => router.go(`/new-assignment${kept.size ? `?${kept}` : ''}`, true));
    return () => clearTimeout(timer);
  });

  const assign = async () => router.go(assignmentHref((await assignments.create(sent)).value.id));

  const version = $derived((revisions.find((one) => one.number === plan.revision) ?? revisions[0])?.version ?? '');
  const taken = $derived(preview && !layer ? takenOver(preview, known) : []);
  const single = $derived((preview?.matched ?? fleet.overview?.agents.total) === 1);
  /** Priority matters only against another rollout. Once it is shown, it stays while the user types. */
  let hadRival = false;
  const hasRival = $derived.by(() => (hadRival ||= plan.priority !== 0 || (preview?.outranked ?? 0) > 0));
  /** The rollouts of the same configuration that may be what outranks this one. */
  const existing = $derived(preview?.outranked && !layer ? known.filter((one) => one.config === plan.config && !one.layer) : []);
  const reach = $derived(preview && fresh ? preview.changes : null);
  const label = $derived(reach === null ? 'Assign' : reach === 0 ? 'Assign (no agents affected)' : `Assign to ${count(reach, 'agent')}`);
  const sentence = $derived.by(() => {
    if (!plan.config) return 'Choose a configuration and target agents';
    if (!preview || !fresh) return `${plan.config} for ${oneLine(selectorWords(plan.selector), 80)}`;
    if (preview.matched === 0) return 'No agents match. Agents that match later will receive it.';
    if (preview.changes === 0) return single ? 'The matching agent would not change.' : `None of the ${matching(preview.matched)} would change.`;
    const what = `${plan.config} ${revisions[0] ? revisionName(revisions, plan.revision ?? revisions[0].number) : ''}`;
    if (single) return `The matching agent would get ${what}.`;
    return `${number(preview.changes)} of ${matching(preview.matched)} would get ${what}, ${staged && preview.stages ? stageWords(preview.stages) : batchWords(preview.changes, plan.batch_percent)}.`;
  });
  const why = $derived.by(() => {
    const role = session.whyNot('operator');
    if (role) return role;
    if (!plan.config) return 'Choose a configuration.';
    if (fault) return selectorFault ? 'The selector is invalid.' : 'The preview is unavailable.';
    if (!Number.isInteger(plan.priority)) return 'Priority must be an integer.';
    if (!Number.isInteger(plan.batch_percent) || plan.batch_percent < 1 || plan.batch_percent > 100) return 'Batch size must be 1 to 100 percent.';
    return formProblem(form) ?? (fresh ? null : 'Loading preview.');
  });
</script>

<svelte:head><title>New rollout · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="New rollout" summary={sentence} crumbs={[['/assignments', 'Rollouts']]} />
  <div class="compose">
    <Form name={null} action={label} look="primary" {why} act={assign} what="Could not create the rollout">
      <label>{kind}
        <select class="field" value={plan.config} onchange={(event) => ((plan.config = event.currentTarget.value), (plan.revision = null))}>
          {#if !names.includes(plan.config)}<option value={plan.config}>{plan.config || 'choose'}</option>{/if}
          {#each names as name (name)}<option value={name}>{name}</option>{/each}
        </select>
      </label>
      <label>{kind === 'Package' ? 'Version' : 'Revision'}
        <select class="field" value={String(plan.revision ?? '')} onchange={(event) => (plan.revision = Number(event.currentTarget.value) || null)}>
          <option value="">latest{revisions[0] ? ` (${revisions[0].version ?? revisions[0].number})` : ''}</option>
          {#each revisions as one (one.number)}<option value={String(one.number)}>{one.version ?? `${one.number}: ${oneLine(one.message, 40)}`}</option>{/each}
        </select>
      </label>
      {#if kind === 'Configuration'}<label><input type="checkbox" bind:checked={layer} /> Add as a layer to what agents already get</label>{/if}
      <SelectorInput label="Agent selector" value={plan.selector} placeholder="env=prod, service.name=otelcol" invalid={selectorFault !== null} describedby="selector-help" oninput={(selector) => (plan.selector = selector)} />
      <p class="small muted" id="selector-help">
        {#if selectorFault}<span class="bad" role="alert">Invalid selector: <Prose text={visible(selectorFault.message)} />.</span>{/if}
        Kubernetes selector syntax: <code>key=value</code>, <code>key in (a, b)</code>, <code>!key</code>, separated by commas. Matches attributes and labels.
      </p>
      {#if !single}
        <label>Batch size (% of agents)
          <span class="actions"><input class="field number" type="number" min="1" max="100" disabled={Boolean(strategy.stages?.length)} bind:value={plan.batch_percent} /> <span class="muted">{strategy.stages?.length ? 'replaced by growing stages' : reach ? batchWords(reach, plan.batch_percent) : '100 is all at once'}</span></span>
        </label>
      {/if}
      <StrategyFields bind:form {single} percent={plan.batch_percent} />
      {#if hasRival || !single || layer}
        <label>Priority
          <span class="actions"><input class="field number" type="number" step="1" bind:value={plan.priority} /> <span class="muted">the highest priority wins; ties go to the older rollout</span></span>
        </label>
      {/if}
      {#each existing as { id, revision, selector } (id)}
        {@const chosen = plan.revision ?? revisions[0]?.number ?? revision}
        {#if chosen !== revision}<p><a href={rollHref(id, chosen)}>Roll out {revisionName(revisions, chosen)} to <bdi>{oneLine(selectorWords(selector), 80)}</bdi></a>, which rollout {id} already covers.</p>{/if}
      {/each}
      <Fault what="Could not load the configurations" error={loading.error} />
      {#if fault && !selectorFault}<Fault what="Could not load the preview" error={fault} />{/if}
      {#if plan.selector.trim() === ''}<Notice tone="warn" title="An empty selector matches every agent." />{/if}
    </Form>
    <div class="reach" class:stale={!fresh}>
      <Section title="Preview" picture aside={preview ? `${count(preview.matched, 'agent')} ${preview.matched === 1 ? 'matches' : 'match'}` : null}>
        {#if preview}
          {#if kind === 'Package' && !selectorFault}{#key plan.config}<BuildCheck {plan} onchange={(chosen) => (configs = chosen)} />{/key}{/if}
          <Impact impact={preview.impact} />
          <PlanWarnings warnings={preview.warnings} />
          <MissingComponents missing={preview.missing_components} />
          <GateCoverage gates={preview.gates} />
          {#if preview.changes > 0}
            <ul class="effects">
              {#each taken as one (`${one.config} ${one.revision}`)}
                <li>Replaces <a href={configHref(one.config, one.revision)}>{one.config} revision {one.revision}</a> on {count(one.agents, 'agent')}{#each one.assignments as id, at (id)}{at === 0 ? ', from ' : ' or '}<a href={assignmentHref(id)}>rollout {id}</a>{/each}.</li>
              {:else}<li>No assigned {kind.toLowerCase()} is replaced.</li>{/each}
              <li>Applying it can restart the agent: the supervisor restarts its Collector, which may lose data buffered in memory.</li>
            </ul>
          {/if}
          <PreviewTable {preview} />{:else}<p class="muted">{plan.config ? 'Loading' : 'Choose a configuration to see a preview.'}</p>{/if}
      </Section>
    </div>
  </div>
  <AsCommand command={configs.length > 0 ? upgradeCommand(sent, version) : planCommand('create', sent)} call={curl(window.location.origin, `${api.base}/assignments`)} more={[{ name: 'preview', text: planCommand('preview', sent) }]} />
</div>

<style>
  .compose { display: grid; grid-template-columns: minmax(280px, 2fr) minmax(0, 3fr); gap: var(--u6) var(--u8); align-items: start; }
  #selector-help { margin-top: calc(-1 * var(--u2)); }
  .bad { color: var(--bad); display: block; }
  .reach { min-width: 0; }
  .effects { display: grid; gap: var(--u1); padding: 0 0 var(--u2); font-size: var(--size); }
  .stale { filter: grayscale(1); }
  @media (max-width: 900px) {
    .compose { grid-template-columns: minmax(0, 1fr); }
  }
</style>

<!-- What can be done with an assignment now: each with its consequence in words and a question before it happens. -->
<script lang="ts">
  import { Answer } from '../lib/answer.svelte';
  import { type Assignment, type Version } from '../lib/api';
  import { kindOf, revisionName, type RevisionChoice } from '../lib/assignable';
  import { allows, assignments, rollCommand, setCommand, upgradeCommand, type CarriedConfig } from '../lib/assignments';
  import { batchWords, isStaged, selectorWords } from '../lib/rollout-words';
  import { configHref, router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { formOf, formProblem, strategyOf } from '../lib/strategy';
  import { count, number, oneLine } from '../lib/text';
  import ActButton from './ActButton.svelte';
  import BuildCheck from './BuildCheck.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Menu from './Menu.svelte';
  import Notice from './Notice.svelte';
  import PlanDialog from './PlanDialog.svelte';
  import PlanWarnings from './PlanWarnings.svelte';
  import Fault from './Fault.svelte';
  import GateCoverage from './GateCoverage.svelte';
  import Impact from './Impact.svelte';
  import MissingComponents from './MissingComponents.svelte';
  import Prose from './Prose.svelte';
  import RetargetPlan from './RetargetPlan.svelte';
  import RetryDialog from './RetryDialog.svelte';
  import RolloutFindings from './RolloutFindings.svelte';
  import SelectorInput from './SelectorInput.svelte';
  import StrategyFields from './StrategyFields.svelte';

  interface Props {
    assignment: Assignment;
    etag: string | null;
    revisions: RevisionChoice[];
    /** A revision to ask about at once, as a link to this page may say. */
    roll?: number | null;
    /** Something was done: the page is to be read anew. */
    ondone: () => void;
  }
  const { assignment, etag, revisions, roll = null, ondone }: Props = $props();
  type Question = 'accept' | 'approve' | 'pause' | 'resume' | 'retry' | 'abort' | 'roll' | 'back' | 'withdraw' | 'change' | 'delete';
  let asking = $state<Question | null>(null);
  let to = $state(0);
  let percent = $state(10);
  let clear = $state(false);
  let change = $state({ selector: '', priority: 0, percent: 10 });
  let version: Version;
  let configs = $state.raw<CarriedConfig[]>([]);
  let form = $state(formOf({}));
  const strategy = $derived(asking === 'back' || formProblem(form) ? undefined : strategyOf(form, assignment.strategy));
  /** Sent even if unchanged, because a batch size alone would replace the stored stages. */
  const stages = $derived(asking === 'roll' ? (strategy?.stages ?? assignment.strategy?.stages) : undefined);
  const pace = $derived(stages?.length ? `in stages of ${stages.join(', ')} %` : batchWords(assignment.progress.eligible, percent));
  const single = $derived(assignment.progress.eligible === 1);
  const widened = $derived(change.selector.trim() === '' && assignment.selector !== '');
  const awaited = $derived(allows(assignment, 'approve'));
  /** Resuming or retrying would not say what is accepted. */
  const hasFindings = $derived(allows(assignment, 'accept') && (assignment.stage.findings ?? []).some(({ accepted }) => !accepted));

  const role = $derived(session.whyNot('operator'));
  const former = $derived(assignment.rollback_revision);
  const p = $derived(assignment.progress);
  const others = $derived(revisions.filter((one) => one.number !== assignment.revision));
  const id = $derived(shellQuote(assignment.id));
  const qualified = $derived(assignment.layer ? `layer/${assignment.config}` : assignment.config);
  const named = (number: number): string => revisionName(revisions, number);
  /** What deleting with `clear` does. */
  const CLEARS: Record<string, string> = {
    config: 'agents are offered an empty configuration. A Collector may stop, and an OpAMP Bridge deletes its resources from this configuration.',
    package: 'agents remove the package. A supervisor returns to the executable that it was installed with.',
    telemetry: 'agents stop sending their own telemetry.',
  };
  const clears = $derived(assignment.layer ? 'the layer is taken off its agents at once.' : CLEARS[assignment.kind ?? 'config']);
  const noun = $derived(assignment.layer ? 'layer' : kindOf(assignment.config).toLowerCase());
  const messageOf = (number: number): string => oneLine(revisions.find((one) => one.number === number)?.message ?? '', 60);

  function ask(question: Question, revision: number | null = null): void {
    to = revision ?? others[0]?.number ?? assignment.revision;
    percent = question === 'back' ? 100 : assignment.batch_percent;
    clear = assignment.layer === true;
    change = { selector: assignment.selector, priority: assignment.priority, percent: (['rolling', 'paused'].includes(assignment.state) ? assignment.rollout_batch_percent : null) ?? assignment.batch_percent };
    form = formOf(assignment.strategy ?? {});
    version = assignment.etag;
    configs = [];
    asking = question;
  }

  $effect(() => {
    if (roll !== null && roll !== assignment.revision && revisions.some((one) => one.number === roll) && role === null && asking === null) {
      ask('roll', roll);
      router.go(window.location.pathname, true);
    }
  });

  const stop = (verb: 'pause' | 'abort') => async (reason: string): Promise<void> => {
    await assignments.stop(assignment.id, verb, reason).finally(ondone);
  };
  async function resume(): Promise<void> {
    await assignments.resume(assignment.id, etag).finally(ondone);
  }
  async function rollOut(): Promise<void> {
    await assignments.roll(assignment.id, to, percent, asking === 'roll' ? { ...strategy, stages } : undefined, configs.length > 0 ? configs : undefined).finally(ondone);
  }
  function rollOutCommand(): string {
    const chosen = { ...strategy, stages };
    if (configs.length === 0) return rollCommand(asking === 'back' ? 'rollback' : 'set-revision', assignment.id, to, percent, chosen);
    return upgradeCommand({ ...assignment, batch_percent: percent, strategy: chosen, configs }, revisions.find((one) => one.number === to)?.version ?? '');
  }
  async function save(): Promise<void> {
    await assignments.change(assignment.id, { selector: change.selector.trim(), priority: change.priority, batch_percent: change.percent, strategy }, version).finally(ondone);
  }
  async function remove(): Promise<void> {
    await assignments.remove(assignment.id, clear, etag);
    if (clear) ondone();
    else router.go('/assignments');
  }
  async function withdraw(): Promise<void> {
    await assignments.remove(assignment.id, true, null).finally(ondone);
  }
  /** A failure does not block the action. */
  const preview = new Answer(
    () => (asking === 'roll' || asking === 'back' ? { revision: to, configs, telemetry_gate: form.telemetry_gate === 'true' } : null),
    ({ revision, configs: carried, telemetry_gate }) => assignments.preview({ ...assignment, config: qualified, revision, configs: carried, strategy: { ...assignment.strategy, telemetry_gate } }, assignment.id),
  );
  const retargeted = new Answer(newTarget, (target) => assignments.preview({ ...assignment, config: qualified, ...target }, assignment.id));

  function newTarget(): { selector: string; priority: number } | null {
    if (asking !== 'change' || !Number.isInteger(change.priority)) return null;
    const target = { selector: change.selector.trim(), priority: change.priority };
    return target.selector === assignment.selector && target.priority === assignment.priority ? null : target;
  }

  const close = (): void => void (asking = null);
  const badPercent = $derived(!Number.isInteger(percent) || percent < 1 || percent > 100 ? 'Batch size must be 1 to 100 percent.' : null);
</script>

<div class="actions">
  {#if role}<ActButton why={role}>Pause, resume, roll back</ActButton>
  {:else}
    {#if awaited}<button type="button" class="button primary" onclick={() => ask('approve')}>Approve next stage</button>{/if}
    {#if allows(assignment, 'pause')}<button type="button" class="button" class:primary={!awaited} onclick={() => ask('pause')}>Pause</button>{/if}
    {#if hasFindings}<button type="button" class="button" onclick={() => ask('accept', assignment.revision)}>Accept</button>
    {:else if allows(assignment, 'resume')}<button type="button" class="button primary" onclick={() => ask('resume')}>Resume for {count(p.waiting, 'agent')}</button>{/if}
    {#if assignment.staged_secret}
      {#if assignment.pause || assignment.state === 'aborted'}<a class="button" class:primary={!allows(assignment, 'resume')} href="/secrets?{new URLSearchParams({ replace: assignment.staged_secret })}">Replace the value</a>{/if}
    {:else if assignment.state === 'rolled back' && kindOf(assignment.config) === 'Configuration'}<a class="button primary" href="{configHref(assignment.config)}/edit">Fix the configuration</a>{/if}
    {#if allows(assignment, 'retry') && !hasFindings}<button type="button" class="button" onclick={() => ask('retry')}>Retry</button>{/if}
    {#if allows(assignment, 'abort')}<button type="button" class="button" onclick={() => ask('abort')}>Abort</button>{/if}
    {#if allows(assignment, 'withdraw')}<button type="button" class="button danger" onclick={() => ask('withdraw')}>Roll back</button>{/if}
    {#if allows(assignment, 'roll out')}
      {#if former !== null && allows(assignment, 'roll back', 'dismiss')}<button type="button" class="button danger" onclick={() => ask('back', former)}>{allows(assignment, 'dismiss') ? 'Dismiss and keep' : 'Roll back to'} {named(former)}</button>{/if}
      {#if assignment.state === 'done' || assignment.state === 'aborted'}{@render another()}{/if}
      <Menu>
        {#if ['paused', 'rolling back', 'rolled back'].includes(assignment.state)}{@render another()}{/if}
        <button type="button" class="button" onclick={() => ask('change')}>Edit</button>
        <button type="button" class="button danger" onclick={() => ask('delete')}>Delete</button>
      </Menu>
    {/if}
  {/if}
</div>

{#snippet another()}<ActButton why={others.length === 0 ? `${assignment.config} has no other revision.` : null} onclick={() => ask('roll')}>Roll out another revision</ActButton>{/snippet}

{#snippet batches()}
  <label>Batch size (% of agents) <span class="actions"><input class="field number" type="number" min="1" max="100" bind:value={percent} /> <span class="muted">{badPercent ?? pace}</span></span></label>
{/snippet}

{#if asking === 'approve'}
  <ConfirmDialog title="Approve the next stage?" action="Approve" command="muster rollouts approve {id}" act={() => assignments.approve(assignment.id).finally(ondone)} onclose={close}>
    <p>{count(p.released, 'agent')} received {named(assignment.revision)}, and {number(p.waiting)} did not yet. {assignment.rollout_strategy?.approval === 'every' ? 'The rollout waits again after the next stage.' : 'The remaining stages follow without approval.'}</p>
  </ConfirmDialog>
{:else if asking === 'accept'}
  <ConfirmDialog title="Accept this change in the data?" action="Accept for {count(p.eligible, 'agent')}" command="muster rollouts accept {id}" act={() => assignments.retry(assignment.id, { revision: to, accept_findings: true }).finally(ondone)} onclose={close}>
    <RolloutFindings stage={assignment.stage} />
    <p>The rollout of {named(to)} goes on, and stops again only for something else.</p>
  </ConfirmDialog>
{:else if asking === 'pause'}
  <ConfirmDialog title="Pause this rollout?" action="Pause for {count(p.waiting, 'agent')}" command="muster rollouts pause {id}" reason act={stop('pause')} onclose={close}>
    <p>The rollout is held for {count(p.waiting, 'agent')}. The {number(p.released)} already released keep {named(assignment.revision)}. You can resume later.</p>
  </ConfirmDialog>
{:else if asking === 'resume'}
  <ConfirmDialog title="Resume this rollout?" action="Resume for {count(p.waiting, 'agent')}" command="muster rollouts resume {id}" act={resume} onclose={close}>
    {#if assignment.pause && assignment.pause.kind !== 'operator'}<p>Paused automatically: <Prose text={oneLine(assignment.pause.text)} />. After resuming, only new failures pause it again.</p>{/if}
    <p>The remaining {count(p.waiting, 'agent')} will receive {named(assignment.revision)}, {isStaged(assignment) ? 'stage by stage' : batchWords(p.eligible, assignment.rollout_batch_percent ?? assignment.batch_percent)}.</p>
  </ConfirmDialog>
{:else if asking === 'retry'}<RetryDialog {assignment} config={qualified} revision={named(assignment.revision)} {ondone} onclose={close} />
{:else if asking === 'abort'}
  <ConfirmDialog title="Abort this rollout?" action={p.waiting > 0 ? `Abort for ${count(p.waiting, 'agent')}` : 'Abort'} danger command="muster rollouts abort {id}" reason act={stop('abort')} onclose={close}>
    <p>No more agents will receive {named(assignment.revision)}. The {number(p.released)} that received it keep it{former === null ? '' : '; roll back to revert them'}.</p>
  </ConfirmDialog>
{:else if asking === 'roll' || asking === 'back'}
  {@const dismisses = asking === 'back' && to === former && allows(assignment, 'dismiss')}
  <ConfirmDialog title={dismisses ? `Dismiss the failure and keep ${named(to)}?` : asking === 'back' ? `Roll back to ${named(to)}?` : 'Roll out another revision?'} action={dismisses ? 'Dismiss' : `${asking === 'back' ? 'Roll back' : 'Roll out to'} ${count(p.eligible, 'agent')}`} danger={asking === 'back'} why={badPercent ?? formProblem(form)} planning={asking === 'roll' ? preview : null} command={dismisses ? `muster rollouts dismiss ${id}` : rollOutCommand()} act={rollOut} onclose={close}>
    {#if asking === 'roll' && assignment.kind === 'package'}<BuildCheck plan={{ ...assignment, revision: to }} assignment={assignment.id} onchange={(chosen) => (configs = chosen)} />{/if}
    {#if preview.value}
      {@const { impact, warnings, base_revision: base, missing_components, gates } = preview.value}
      <Impact {impact} />
      <PlanWarnings {warnings} />
      {#if base && base !== to && assignment.kind === 'config'}<p><a href="{configHref(assignment.config, to)}?against={base}">Compare with {named(base)}, which agents run</a></p>{/if}
      <MissingComponents missing={missing_components} />
      {#if asking === 'roll'}<GateCoverage {gates} />{/if}
    {:else if preview.error}<p class="muted">Could not check what this deletes or stops.</p>{/if}
    <label>Revision
      <select class="field" data-consent bind:value={to}>
        {#each others as one (one.number)}<option value={one.number}>{one.number}: {messageOf(one.number)}</option>{/each}
      </select>
    </label>
    {#if !single}{@render batches()}{/if}
    {#if asking === 'roll'}<StrategyFields bind:form {single} {percent} />{/if}
    <p>{count(p.eligible, 'agent')} will receive {named(to)}{single || badPercent ? '' : `, ${pace}`}{asking === 'back' && !single ? ', including failed agents' : ''}. This supersedes any rollout in progress.</p>
    <p class="muted">All revisions stay in the history, so you can revert this.</p>
  </ConfirmDialog>
{:else if asking === 'withdraw'}
  <PlanDialog request={{ method: 'GET', path: `/assignments/${encodeURIComponent(assignment.id)}/clear-preview` }} title="Roll back {named(assignment.revision)}?" action="Roll back {count(p.released, 'agent')}" danger command="muster rollouts rollback {id}" act={withdraw} onclose={close}>
    <p>This rollout has run no earlier revision, so the rollback removes it.</p>
  </PlanDialog>
{:else if asking === 'change'}
  <ConfirmDialog title="Edit rollout" action={widened ? 'Assign to every agent' : 'Save rollout'} danger={widened} why={formProblem(form)} planning={retargeted} command={setCommand(assignment.id, change, strategy)} act={save} onclose={close}>
    <SelectorInput label="Agent selector" value={change.selector} oninput={(selector) => (change.selector = selector)} />
    {#if widened}<Notice tone="warn" title="An empty selector matches every agent." />{/if}
    <label>Priority <input class="field number" type="number" step="1" bind:value={change.priority} /></label>
    {#if retargeted.value}<RetargetPlan preview={retargeted.value} />{/if}
    <Fault what="Could not plan this change" error={retargeted.error} />
    <label>Batch size of the next rollout (%) <input class="field number" type="number" min="1" max="100" bind:value={change.percent} /></label>
    <StrategyFields bind:form />
    <p>Newly matching agents receive {assignment.settled_revision === null ? 'nothing until they are released' : `${named(assignment.settled_revision)}`}. Agents that no longer match {assignment.layer ? 'lose the layer at once, unless it is all that they run' : `keep their ${noun} unless another rollout applies`}.</p>
  </ConfirmDialog>
{:else if asking === 'delete'}
  <PlanDialog request={{ method: 'GET', path: `/assignments/${encodeURIComponent(assignment.id)}/${clear ? 'clear' : 'delete'}-preview` }} title="Delete this rollout?" action={clear ? `Clear ${noun} on ${count(p.eligible, 'agent')}` : 'Delete rollout'} danger command="muster rollouts rm {id}{clear ? ' --clear' : ''}" act={remove} onclose={close}>
    <p>{assignment.config} will no longer be assigned to <bdi>{oneLine(selectorWords(assignment.selector))}</bdi>.</p>
    {#if !assignment.layer}<label><input type="radio" data-consent bind:group={clear} value={false} /> <span>Keep the current {noun} on {count(p.eligible, 'agent')}, unmanaged.</span></label>{/if}
    {#if allows(assignment, 'clear')}<label><input type="radio" data-consent bind:group={clear} value={true} /> <span>Clear it: {clears}</span></label>{/if}
  </PlanDialog>
{/if}

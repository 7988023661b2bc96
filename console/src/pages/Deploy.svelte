<!-- Deploying a Compose file from here: written or pasted, with what is wrong in its place, what it wants beside itself,
     and the plan in words above the button. -->
<script lang="ts">
  import { tick, untrack } from 'svelte';
  import ActButton from '../components/ActButton.svelte';
  import Age from '../components/Age.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import CodeEditor from '../components/CodeEditor.svelte';
  import ConfirmDialog from '../components/ConfirmDialog.svelte';
  import Fault from '../components/Fault.svelte';
  import Form from '../components/Form.svelte';
  import Notice from '../components/Notice.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import PlanList from '../components/PlanList.svelte';
  import ProblemList from '../components/ProblemList.svelte';
  import Rehearsals from '../components/Rehearsals.svelte';
  import Section from '../components/Section.svelte';
  import WishInputs from '../components/WishInputs.svelte';
  import { api, type ApiError } from '../lib/api';
  import { createProject, draftSecrets } from '../lib/apps';
  import { missingInputs } from '../lib/compose-inputs';
  import type { Problem } from '../lib/configs';
  import { dropDraft, keepDraft, readDraft } from '../lib/drafts';
  import { clock } from '../lib/clock.svelte';
  import { live } from '../lib/live.svelte';
  import { PlanCheck } from '../lib/plan-check.svelte';
  import { rehearsals } from '../lib/rehearsals';
  import { deploymentHref, projectHref, router } from '../lib/router.svelte';
  import { deployWords } from '../lib/service-words';
  import { isName, NAME_RULE, projectPath, services, type Deployment, type ProjectSource } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { curl, shellQuote } from '../lib/shell';
  import { Submission } from '../lib/submission.svelte';
  import { count, oneLine, visible } from '../lib/text';
  import { isGeneratedPassword } from '../lib/variables';
  import { COMPOSE_FILE, FIRST_COMPOSE, firstWords, nameIn, variablesIn, wishOf, type Given } from '../lib/wish';

  const asked = new URLSearchParams(router.search).get('project') ?? '';
  /** The deployment whose files to open, instead of the current ones. */
  const deployment = new URLSearchParams(router.search).get('deployment') ?? undefined;
  /** A key that no configuration can have. */
  const DRAFT = ` deploy ${asked}${deployment ? ` ${deployment}` : ''}`;
  const kept = readDraft(DRAFT);
  const EMPTY = [{ name: COMPOSE_FILE, body: '' }];
  let files = $state.raw(kept?.files ?? EMPTY);
  let opened = $state(0);
  let draftAt = $state(kept?.at ?? null);
  /** What the project was last deployed from, and the variables that are set on it. */
  let source = $state.raw<ProjectSource | null>(null);
  let fixed = $state.raw<string[]>([]);
  let loading = $state(asked !== '' && !session.whyNot('operator'));
  const reading = new Submission();
  /** The version of the deployed files that the draft began with. */
  let version = $state(kept?.version);
  let typed = $state(kept?.name || asked);
  let message = $state(kept?.message ?? '');
  let force = $state(false);
  /** Not saved with the draft: each deployment needs its own consent. */
  let allowHostAccess = $state(false);
  let given = $state.raw<Given>({ variables: draftSecrets.get(asked)?.variables ?? {}, files: {} });
  let password = $state(draftSecrets.get(asked)?.password ?? '');
  const deploying = new Submission();
  let asking = $state(false);
  let nothing = $state(false);
  /** The project whose rehearsal was started here. */
  let rehearsed = $state<string | null>(null);
  const rehearsing = new Submission();
  let editor = $state<CodeEditor>();
  const check = new PlanCheck();

  const file = $derived(files[opened] ?? EMPTY[0]!);
  const text = $derived(files.map(({ body }) => body).join('\n'));
  const project = $derived(typed.trim() || nameIn(text) || '');
  /** The server adds the stored variables, files, uploads and built images. */
  const stored = $derived(source?.complete && project === asked ? source : null);
  const creates = $derived(source ? undefined : kept?.creates);
  const isBehind = $derived(source !== null && project === asked && version !== source.etag);
  const wish = $derived({
    ...wishOf(text, given, '', force, allowHostAccess), files: files.map(({ name, body }) => ({ name, text: body })), ...(stored && { redeploy: { deployment } }),
  });
  const fileFlags = $derived(files.map(({ name }) => `-f ${shellQuote(name)}`).join(' '));
  const accessFlag = $derived(allowHostAccess ? ' --allow-host-access' : '');
  const outlook = $derived(check.outlook);
  const plan = $derived(outlook.plan);
  const missing = $derived(missingInputs(text, given, outlook));
  const variables = $derived([...new Set([...variablesIn(text), ...missing.variables, ...Object.keys(given.variables)])]
    .filter((name) => (project !== asked || !fixed.includes(name)) && !(isGeneratedPassword(name) && name in (draftSecrets.get(asked)?.variables ?? {}))));
  const removed = $derived(plan?.services.filter((one) => one.change === 'removed') ?? []);
  const isNothing = $derived(plan !== null && plan.services.length > 0 && plan.services.every((one) => one.change === 'unchanged'));

  function look(): void {
    nothing = false;
    if (!session.whyNot('operator')) check.soon(isName(project) ? project : '', loading || text.trim() === '' ? null : wish);
  }
  $effect(() => {
    void [project, wish, loading];
    untrack(look);
  });
  $effect(() => live.listen((names) => {
    if (deploying.busy || check.state === 'empty') return;
    if (names === null || names.includes(project)) check.again(project, wish);
  }, 'projects'));
  $effect(() => () => check.end());

  function keep(): void {
    if (text === '' && message === '') dropDraft(DRAFT);
    else keepDraft(DRAFT, { files, message, basedOn: null, name: typed, description: '', at: new Date(clock.now).toISOString(), version, creates });
  }

  function write(next: string): void {
    files = files.map((one) => (one === file ? { ...one, body: next } : one));
    keep();
  }

  function openSource(): void {
    if (source?.files.length) [files, opened] = [source.files.map(({ name, text: body }) => ({ name, body })), 0];
  }

  async function load(): Promise<void> {
    source = await services.source(asked, deployment);
    version ??= source?.etag;
    // A project that was never deployed may have variables.
    if (source || (kept && (await services.projects()).some(({ name }) => name === asked))) fixed = (await services.variables(asked)).items.map(({ name }) => name);
    if (!kept && loading) openSource();
  }
  if (untrack(() => loading)) void reading.run(load).then(() => (loading = false));

  function discard(): void {
    dropDraft(DRAFT);
    draftAt = null;
    version = source?.etag;
    openSource();
  }

  async function goTo(problem: Problem): Promise<void> {
    opened = Math.max(0, files.findIndex(({ name }) => name === problem.file));
    await tick();
    editor?.goTo(problem);
  }

  async function rehearse(): Promise<void> {
    rehearsed = null;
    await rehearsals.start(project, wish);
    rehearsed = project;
  }

  async function send(): Promise<Deployment | null | undefined> {
    const body = { ...wish, message: message.trim() };
    if (!creates) return (await services.deploy(project, body, project === asked ? version : null)).value;
    const login = creates.login && { ...creates.login, password };
    return (await createProject({ name: project, variables: body.variables ?? {}, login, deploy: { ...body, variables: {} } })).deployment;
  }

  async function deploy(): Promise<void> {
    const started = await send().catch(async (error: ApiError) => {
      if (error.isStale) await reading.run(load);
      look();
      throw error;
    });
    dropDraft(DRAFT);
    draftSecrets.delete(asked);
    if (started) router.go(deploymentHref(started.id));
    else nothing = true;
  }

  const why = $derived.by(() => {
    const role = session.whyNot('operator');
    if (role) return role;
    if (loading) return 'Loading the deployed files.';
    if (isBehind) return 'Resolve the conflict above.';
    if (text.trim() === '') return 'Enter a Compose file.';
    if (project === '') return 'Enter a project name above, or set name: in the file.';
    if (!isName(project)) return NAME_RULE;
    const first = firstWords(outlook, missing);
    if (first && check.state === 'checked') return first;
    if (check.state === 'checking') return 'Computing the plan.';
    if (outlook.error) return 'The plan is unavailable.';
    if (outlook.problems.some((one) => one.severity === 'error') || !plan) return 'Fix the errors in the Compose file.';
    if (plan.refusals.length > 0) return 'The deployment is blocked; see the plan.';
    return isNothing ? 'Already up to date.' : null;
  });
</script>

<svelte:head><title>Deploy · Muster</title></svelte:head>
<!-- Variables may be secrets, so the draft lacks them. -->
<svelte:window onbeforeunload={(event) => Object.values({ ...given.variables, ...given.secrets }).some(Boolean) && event.preventDefault()} />

<div class="page">
  <PageTitle
    title={asked ? `Deploy ${asked}` : 'Deploy a Compose file'} crumbs={asked ? [['/services', 'Projects'], [projectHref(asked), asked]] : [['/services', 'Projects']]}
    summary={isNothing ? `Project ${project} is up to date` : plan?.refusals.length === 0 ? `Plan: ${deployWords(plan)}` : null}>
    {#snippet facts()}{deployment ? `These are the files of deployment ${oneLine(deployment, 20)}. ` : ''}The file defines the whole project: services missing from it are removed. Nothing changes until you deploy.{/snippet}
  </PageTitle>
  <Fault what="Could not load the deployed files" error={reading.error} />
  {#if isBehind}
    <Notice tone="warn" title="The project was deployed again after you began this draft.">
      <p>Your draft replaces those files. The plan shows what it would change.</p>
      <button type="button" class="button" onclick={() => ((version = source?.etag), keep())}>Keep my draft</button>
      <button type="button" class="button" onclick={discard}>Discard draft</button>
    </Notice>
  {:else if source && draftAt}
    <Notice tone="warn" title="This is your draft, not the deployed file.">Last edited <Age time={draftAt} />. <button type="button" class="button" onclick={discard}>Discard draft</button></Notice>
  {:else if source && !source.complete}<Notice title="An older version of Muster deployed this project.">Its variables and referenced files were not stored; enter them again.</Notice>{/if}
  <div class="two">
    <div>
      <Section title={oneLine(file.name, 80)}>
        <div class="file">
          <div class="actions">
            <label>Project <input class="field" bind:value={typed} oninput={keep} placeholder={nameIn(text) ?? 'defaults to name:'} autocomplete="off" autocapitalize="none" spellcheck="false" aria-invalid={project !== '' && !isName(project)} /></label>
            {#if files.length > 1}<label>File <select class="field" bind:value={opened}>{#each files as { name }, at (at)}<option value={at}>{oneLine(name, 80)}</option>{/each}</select></label>{/if}
            {#if text === '' && !asked}<button type="button" class="button" onclick={() => write(FIRST_COMPOSE)}>Start from an example</button>{/if}
          </div>
          {#if loading}<p class="muted" role="status">Loading the deployed files</p>
          {:else}<CodeEditor bind:this={editor} name={file.name} text={file.body} problems={outlook.problems.filter((one) => one.file === '' || one.file === file.name)} onchange={write} />{/if}
          {#if check.state !== 'empty' && !outlook.error && (plan || outlook.problems.length > 0)}
            <ProblemList problems={outlook.problems} state={check.state} lead="The file has " rule={['It cannot be deployed with errors.', '']} ongo={goTo} />
          {/if}
        </div>
      </Section>
    </div>
    <div>
      {#if variables.length > 0 || missing.files.length > 0 || missing.secrets.length > 0 || Object.keys(given.files).length > 0 || given.secrets}
        <Section title="Inputs">
          <WishInputs {variables} {missing} {given} stored={Object.keys(stored?.variables ?? {})} onchange={(next) => (given = next)} />
        </Section>
      {/if}
      <Section title="Plan" picture aside={check.state === 'checking' ? 'computing' : null}>
        <div class="plan" aria-live="polite">
          <Fault what="Could not compute the plan" error={outlook.error}><button type="button" class="button" onclick={look}>Try again</button></Fault>
          {#each outlook.faults as fault, at (at)}<Notice tone="warn" title={fault} />{/each}
          {#each plan?.refusals ?? [] as refusal, at (at)}
            {@const [title = '', ...details] = refusal.split('\n')}
            <Notice tone="bad" {title}>
              {#if details.length > 0}<pre>{visible(details.join('\n'))}</pre>{/if}
              {#if refusal.includes('muster hosts add')}<a href="/hosts/add">Add host</a>{/if}
              {#if !allowHostAccess && refusal.includes('--allow-host-access')}<p>In the console, select “Allow host access” below.</p>{/if}
            </Notice>
          {/each}
          {#if plan && plan.services.length > 0}<PlanList {plan} />
          {:else if outlook.problems.some((one) => one.severity === 'error')}<p class="muted small">Fix the errors to see the plan.</p>
          {:else if session.whyNot('operator')}<p class="muted small">Plans require the operator role.</p>
          {:else if check.state === 'empty'}<p class="muted small">The plan updates as you type. It lists the services to add, change or remove, and their hosts.</p>{/if}
        </div>
      </Section>
      <Form name={null} action={plan ? deployWords(plan) : 'Deploy'} look="primary" {why} act={() => (removed.length > 0 ? (asking = true) : deploy())} submission={deploying} what="Could not deploy">
        {#if creates?.login}<label>Site password of {creates.login.domain} <input class="field" type="password" required minlength="8" bind:value={password} autocomplete="new-password" /></label>{/if}
        <label>Deployment message <input class="field" bind:value={message} oninput={keep} maxlength="500" autocomplete="off" /></label>
        <label><input type="checkbox" bind:checked={force} /> <span>Recreate replicas even if unchanged</span></label>
        <div>
          <label><input type="checkbox" data-consent bind:checked={allowHostAccess} aria-describedby="host-access-help" /> <span>Allow host access</span></label>
          <p id="host-access-help" class="muted small">Permits bind mounts, host namespaces, devices and privileged containers, which can give root access to the host. Each host must also allow it.</p>
        </div>
        {#if nothing}<Notice tone="info" title="No changes: the project is up to date." />{/if}
        <Fault what="Could not rehearse" error={rehearsing.error} />
        {#snippet more()}{#if !why && !isNothing && !creates}<ActButton busy={rehearsing.busy} onclick={() => rehearsing.run(rehearse)}>Rehearse on a copy</ActButton>{/if}{/snippet}
      </Form>
      {#if rehearsed}<Rehearsals project={rehearsed} limit={1} />{/if}
    </div>
  </div>
  <AsCommand
    command="muster deploy {fileFlags}{project ? ` -p ${shellQuote(project)}` : ''}{force ? ' --force' : ''}{accessFlag}" call={curl(window.location.origin, `${api.base}${projectPath(project || 'PROJECT')}`)}
    more={[{ name: 'plan only', text: `muster diff ${fileFlags}${project ? ` -p ${shellQuote(project)}` : ''}${accessFlag}` }]} />
</div>

{#if asking && plan}
  <ConfirmDialog title="Deploy and remove?" action={deployWords(plan)} danger act={deploy} onclose={() => (asking = false)}>
    <p>The file no longer defines {removed.map((one) => one.name).join(', ')}: {count(removed.reduce((sum, one) => sum + one.replicas_before, 0), 'replica')} will be stopped and removed. Volumes are kept.</p>
  </ConfirmDialog>
{/if}

<style>
  .file, .plan { display: grid; gap: var(--u2); grid-template-columns: minmax(0, 1fr); }
  .actions { font-size: var(--size); }
  .actions label { display: inline-flex; align-items: center; gap: var(--u2); min-width: 0; }
  #host-access-help { padding-left: var(--u6); }
  pre { white-space: pre-wrap; padding: var(--u1) 0; }
</style>

<!-- Writing the next revision of a configuration. The draft is kept in this browser with every letter; a revision that
     somebody else saved meanwhile is shown beside it. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import ChangeList from '../components/ChangeList.svelte';
  import DiffView from '../components/DiffView.svelte';
  import DraftEditor from '../components/DraftEditor.svelte';
  import DraftPreview from '../components/DraftPreview.svelte';
  import Fault from '../components/Fault.svelte';
  import Form from '../components/Form.svelte';
  import LostUpdate from '../components/LostUpdate.svelte';
  import NotFound from '../components/NotFound.svelte';
  import Notice from '../components/Notice.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import { api, asApiError } from '../lib/api';
  import { assignments, nextRolloutHref } from '../lib/assignments';
  import { clock } from '../lib/clock.svelte';
  import { applyCommand, configs, type Diff, type DraftFile, type Revision } from '../lib/configs';
  import { DraftCheck } from '../lib/draft-check.svelte';
  import { dropDraft, keepDraft, nameFault, readDraft, sameFiles, type Draft } from '../lib/drafts';
  import { live } from '../lib/live.svelte';
  import { readNode } from '../lib/pipelines';
  import { configHref, router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl } from '../lib/shell';
  import { Submission } from '../lib/submission.svelte';
  import { oneLine } from '../lib/text';
  import { ago } from '../lib/time';
  import { readVocabulary, type Vocabulary } from '../lib/vocabulary';

  const { name }: { name: string } = $props();
  let files = $state.raw<DraftFile[]>([]);
  let message = $state('');
  let basedOn = $state(0);
  let latest = $state.raw<Revision | null>(null);
  /** When a draft from before was found, and when this one was kept last. */
  let found = $state<string | null>(null);
  let kept = $state<string | null>(null);
  /** The revision that the user asked to start from, while a draft is in the way. */
  let offered = $state.raw<Revision | null>(null);
  let unkept = $state(false);
  const loading = new Submission();
  let unchanged = $state(false);
  const saving = new Submission();
  let diff = $state.raw<Diff | null>(null);
  const check = new DraftCheck();
  let selector = $state('');
  let vocabulary = $state.raw<Vocabulary | null>(null);
  void readVocabulary().then((read) => (vocabulary = read));
  const lost = $derived(latest !== null && latest.number > basedOn);
  const changed = $derived(latest !== null && (message !== '' || !sameFiles(files, latest.files)));

  const plain = (from: { files: DraftFile[] }): DraftFile[] => from.files.map(({ name: file, body }) => ({ name: file, body }));

  async function newest(): Promise<Revision> {
    const { value } = await configs.get(name);
    return configs.revision(name, value.revision);
  }

  async function open(): Promise<void> {
    const revision = await newest();
    void assignments.list({ config: name, limit: '1' }).then(({ items }) => (selector = items[0]?.selector ?? ''), () => {});
    const from = Number(new URLSearchParams(router.search).get('from'));
    const draft = readDraft(name);
    const start = from ? await configs.revision(name, from) : null;
    latest = revision;
    basedOn = draft?.basedOn ?? revision.number;
    files = plain(draft ?? revision);
    message = draft?.message ?? '';
    found = draft?.at ?? null;
    check.soon(files);
    // With the revision in the address, a reload would start from it again.
    if (start) router.go(router.path, true);
    if (start && !draft) startFrom(start);
    else offered = start;
  }

  function startFrom(revision: Revision): void {
    drop();
    message = `Revert to revision ${revision.number}`;
    write(plain(revision));
  }

  function keep(): void {
    if (latest === null) return;
    if (!changed) return dropDraft(name);
    const draft: Draft = { files, message, basedOn, name, description: '', at: new Date(clock.now).toISOString() };
    unkept = !keepDraft(name, draft);
    kept = draft.at;
  }

  function write(next: DraftFile[]): void {
    files = next;
    unchanged = false;
    diff = null;
    keep();
    check.soon(files);
  }

  async function save(rollOut: boolean): Promise<void> {
    unchanged = false;
    const rollouts = rollOut ? (await assignments.list({ config: name })).items : null;
    try {
      const { status, value } = await configs.revise(name, message.trim(), files, basedOn);
      unchanged = status === 200;
      if (unchanged) return;
      dropDraft(name);
      router.go(rollouts ? nextRolloutHref(name, value.number, rollouts) : configHref(name));
    } catch (cause) {
      if ([409, 412].includes(asApiError(cause).status)) await meet();
      // The conflict has a notice of its own.
      if (!lost) throw cause;
    }
  }

  /** Reads what somebody else saved. */
  async function meet(): Promise<void> {
    latest = await newest().catch(() => latest);
  }

  function drop(): void {
    if (!latest) return;
    files = plain(latest);
    message = '';
    basedOn = latest.number;
    found = kept = offered = saving.error = null;
    dropDraft(name);
    check.soon(files);
  }

  async function compare(): Promise<void> {
    if (latest) diff = await configs.diffFiles(latest.files, files);
  }

  $effect(() => untrack(() => void loading.run(open)));
  $effect(() => {
    const leave = live.listen((names) => {
      // What is saved from here is no surprise.
      if (latest && !saving.busy && (names === null || names.includes(name))) void meet();
    }, 'configs');
    return () => {
      leave();
      check.end();
    };
  });

  const why = $derived.by(() => {
    const role = session.whyNot('operator');
    if (role) return role;
    if (files.some((_, at) => nameFault(files, at))) return 'A file name is invalid.';
    if (check.broken) return 'The files have errors; see above.';
    if (lost) return 'Resolve the edit conflict above.';
    return latest && sameFiles(files, latest.files) ? 'No changes yet.' : null;
  });
</script>

<svelte:head><title>Edit {name} · Muster</title></svelte:head>

<div class="page">
  {#if !latest && loading.error?.status === 404}
    <NotFound what="Configuration “{oneLine(name)}”" back={['/configs', 'configurations']} />
  {:else}
    <PageTitle title={latest ? `Editing revision ${latest.number + 1} of ${name}` : `Edit ${name}`} summary="Agents are not affected until you roll the revision out." crumbs={[['/configs', 'Configurations'], [configHref(name), name]]} />
    {#if found}
      <Notice tone="info" title="Restored your draft from {ago(found, clock.now)}.">
        <button type="button" class="button" onclick={() => (offered ? startFrom(offered) : drop())}>Discard and start from revision {(offered ?? latest)?.number}</button>
      </Notice>
    {/if}
    {#if lost && latest}
      <LostUpdate {name} {basedOn} {latest} mine={files} onkeep={() => ((basedOn = latest?.number ?? basedOn), keep())} ondrop={drop} />
    {/if}
    <Fault what="Could not load the configuration" error={loading.error} />
    {#if unchanged}<Notice tone="info" title="Nothing to save: the files match revision {latest?.number}." />{/if}
    {#if latest}
      {@const { number } = latest}
      <DraftEditor {files} {check} {vocabulary} {selector} start={readNode(router.search)} onchange={write} />
      <DraftPreview {name} {files} />
      <Form name={null} action="Save and roll out" look="primary" {why} act={() => save(true)} submission={saving} what="Could not save">
        <label>Revision message <input class="field" bind:value={message} oninput={keep} maxlength="500" autocomplete="off" placeholder="Shown in the history" /></label>
        {#snippet more()}
          <button type="button" class="button" onclick={() => saving.run(() => save(false))} disabled={saving.busy || why !== null}>Save as revision {number + 1}</button>
          <button type="button" class="button" onclick={() => loading.run(compare)} disabled={!changed}>Show changes</button>
          <span class="muted small" role="status">
            {#if unkept}<span class="bad">Browser storage is full or disabled. Reloading will discard this draft.</span>
            {:else if changed && kept}Draft kept in this browser, {ago(kept, clock.now)}.
            {:else if !changed}Same as revision {number}.{/if}
          </span>
          {#if changed}<button type="button" class="button plain" onclick={drop}>Discard draft</button>{/if}
        {/snippet}
      </Form>
      {#if diff}
        <div class="two">
          <section><h2>Line diff against revision {latest.number}</h2><DiffView {diff} label="Changes to" /></section>
          <section><h2>Semantic diff</h2><ChangeList changes={diff.changes} /></section>
        </div>
      {/if}
      <AsCommand command={applyCommand(name, files, message)} call={curl(window.location.origin, `${api.base}${configs.path(name)}/revisions`)} />
    {:else if !loading.error}<p class="muted" role="status">Opening {oneLine(name)}</p>{/if}
  {/if}
</div>

<style>
  .bad { color: var(--bad); }
</style>

<!-- A new configuration: its name, what it is for, and its first files, from a starter or from scratch. The draft is kept in this browser. -->
<script lang="ts">
  import AsCommand from '../components/AsCommand.svelte';
  import DraftEditor from '../components/DraftEditor.svelte';
  import Form from '../components/Form.svelte';
  import Notice from '../components/Notice.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import StarterPicker from '../components/StarterPicker.svelte';
  import { api } from '../lib/api';
  import { clock } from '../lib/clock.svelte';
  import { applyCommand, configs, type DraftFile } from '../lib/configs';
  import { DraftCheck } from '../lib/draft-check.svelte';
  import { dropDraft, keepDraft, nameFault, NEW, readDraft } from '../lib/drafts';
  import { configHref, router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl } from '../lib/shell';
  import { ago } from '../lib/time';
  import { readVocabulary, type Vocabulary } from '../lib/vocabulary';

  const draft = readDraft(NEW);
  /** Set by the checklist: the agents to assign it to after saving. */
  const selector = new URLSearchParams(router.search).get('selector');
  const EMPTY: DraftFile[] = [{ name: 'collector.yaml', body: '' }];
  let files = $state.raw<DraftFile[]>(draft?.files ?? EMPTY);
  let name = $state(draft?.name ?? '');
  let description = $state(draft?.description ?? '');
  let found = $state(draft?.at ?? null);
  let kept = $state<string | null>(null);
  let unkept = $state(false);
  const check = new DraftCheck();
  let vocabulary = $state.raw<Vocabulary | null>(null);
  void readVocabulary().then((read) => (vocabulary = read));
  const NAME = /^[a-z0-9][a-z0-9._-]{0,62}$/;

  $effect(() => {
    check.soon(files);
    return () => check.end();
  });

  function keep(): void {
    const at = new Date(clock.now).toISOString();
    unkept = !keepDraft(NEW, { files, message: '', basedOn: null, name, description, at });
    kept = at;
  }

  function write(next: DraftFile[]): void {
    files = next;
    keep();
  }

  function start(id: string, about: string, body: string): void {
    [name, description] = [name || id, description || about];
    write([{ name: 'collector.yaml', body }]);
  }

  function drop(): void {
    [files, name, description, found, kept] = [EMPTY, '', '', null, null];
    dropDraft(NEW);
  }

  async function save(): Promise<void> {
    await configs.create(name.trim(), description.trim(), 'First version', files);
    dropDraft(NEW);
    router.go(selector === null ? configHref(name.trim()) : `/new-assignment?${new URLSearchParams({ config: name.trim(), selector })}`);
  }

  const why = $derived.by(() => {
    const role = session.whyNot('operator');
    if (role) return role;
    if (name.trim() === '') return 'Enter a name.';
    if (!NAME.test(name.trim())) return 'Use 1 to 63 characters: a-z, 0-9, ".", "_" and "-", starting with a letter or digit.';
    if (files.some((_, at) => nameFault(files, at))) return 'A file name is invalid.';
    if (check.broken) return 'The files have errors; see above.';
    return files.every((file) => file.body.trim() === '') ? 'The configuration is empty.' : null;
  });
</script>

<svelte:head><title>New configuration · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="New configuration" summary="Agents are not affected until you assign it." crumbs={[['/configs', 'Configurations']]} />
  {#if found}<Notice tone="info" title="Restored your draft from {ago(found, clock.now)}."><button type="button" class="button" onclick={drop}>Discard and start over</button></Notice>{/if}
  {#if files.length === 1 && files[0]?.body.trim() === ''}<StarterPicker {vocabulary} onuse={start} />{/if}
  <Form name={null} action="Save as revision 1" look="primary" {why} act={save} what="Could not save">
    <div class="fields">
      <label>Name <input class="field" bind:value={name} oninput={keep} autocomplete="off" spellcheck="false" autocapitalize="none" maxlength="63" /></label>
      <label class="long">Description <input class="field" bind:value={description} oninput={keep} autocomplete="off" maxlength="500" /></label>
    </div>
    <DraftEditor {files} {check} {vocabulary} selector={selector ?? ''} onchange={write} />
    {#snippet more()}
      <span class="muted small" role="status">
        {#if unkept}Browser storage is full or disabled. Reloading will discard this draft.
        {:else if kept}Draft kept in this browser, {ago(kept, clock.now)}.{/if}
      </span>
    {/snippet}
  </Form>
  <AsCommand command={applyCommand(name, files, 'First version')} call={curl(window.location.origin, `${api.base}/configs`)} />
</div>

<style>
  .fields { display: flex; flex-wrap: wrap; gap: var(--u3); font-size: var(--size); }
  label { flex: 1 1 200px; }
  .long { flex: 3 1 320px; }
</style>

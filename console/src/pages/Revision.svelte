<!-- One revision: its files, and what it changed, by meaning and by line, against the last that ran or any other. -->
<script lang="ts">
  import ActButton from '../components/ActButton.svelte';
  import Age from '../components/Age.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import ChangeList from '../components/ChangeList.svelte';
  import DiffView from '../components/DiffView.svelte';
  import Fault from '../components/Fault.svelte';
  import Fingerprint from '../components/Fingerprint.svelte';
  import FilesView from '../components/FilesView.svelte';
  import NotFound from '../components/NotFound.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import Pipelines from '../components/Pipelines.svelte';
  import Section from '../components/Section.svelte';
  import { api } from '../lib/api';
  import { assignments, rollHref } from '../lib/assignments';
  import { configs } from '../lib/configs';
  import { configHref, router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl, shellQuote } from '../lib/shell';
  import { count, oneLine, visible } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  const { name, number }: { name: string; number: number } = $props();
  const asked = $derived(Number(new URLSearchParams(router.search).get('against')));

  async function read() {
    const [revision, history, rollouts] = await Promise.all([configs.revision(name, number), configs.history(name), assignments.list({ config: name })]);
    const diff = await configs.diff(name, asked > 0 ? asked : null, number);
    const against = diff.from === number ? 0 : (diff.from ?? 0);
    return { revision, against, history: history.items, rollouts: rollouts.items, diff: against > 0 ? diff : null };
  }
  const watched = new Watched(read);
  $effect(() => watched.follow(['configs', name]));
  $effect(() => {
    void asked;
    void watched.now();
  });
  const seen = $derived(watched.value);
  const against = $derived(seen?.against ?? 0);
  const mayRollOut = $derived(!session.whyNot('operator'));
  const latest = $derived(seen?.history[0]?.number ?? number);
</script>

{#snippet facts()}{#if seen}<p>Saved by {oneLine(seen.revision.author)} <Age time={seen.revision.created_at} full />.</p>{/if}{/snippet}

<svelte:head><title>{name} revision {number} · Muster</title></svelte:head>

<div class="page">
  {#if watched.error?.status === 404}
    <NotFound what="Revision {number} of “{oneLine(name)}”" back={['/configs', 'configurations']} />
  {:else}
    <PageTitle title="{name} revision {number}{seen && latest === number ? ' (latest)' : ''}" summary={seen && (visible(seen.revision.message) || 'No message.')} crumbs={[['/configs', 'Configurations'], [configHref(name), name]]} {facts}>
      {#if seen}
        {@const only = seen.rollouts.length === 1 ? seen.rollouts[0] : undefined}
        {#if mayRollOut && !only}<a class="button primary" href="/new-assignment?config={encodeURIComponent(name)}&revision={number}">Assign this revision</a>
        {:else if mayRollOut && only && only.revision !== number}<a class="button primary" href={rollHref(only.id, number)}>Roll out this revision</a>{/if}
        <ActButton why={session.whyNot('operator')} onclick={() => router.go(`${configHref(name)}/edit${latest === number ? '' : `?from=${number}`}`)}>{latest === number ? 'Edit' : 'Edit from this revision'}</ActButton>
      {/if}
    </PageTitle>
    <Fault what="Could not load the revision" error={watched.error}><a href={configHref(name)}>Go to {name}</a></Fault>
    {#if seen}
      <Section title={against > 0 ? `Compared with revision ${against}` : 'Initial revision'}>
        {#if seen.history.length > 1}
          <label class="small">Compare with
            <select class="field" value={String(against)} onchange={(event) => router.go(`${configHref(name, number)}?against=${event.currentTarget.value}`, true)}>
              {#if against < 1}<option value="0">none</option>{/if}
              {#each seen.history.filter((one) => one.number !== number) as one (one.number)}<option value={String(one.number)}>revision {one.number}: {oneLine(one.message, 50)}</option>{/each}
            </select>
          </label>
        {/if}
        {#if seen.diff}
          <div class="compare">
            <div><h3>Semantic diff</h3><ChangeList changes={seen.diff.changes} /></div>
            <div><h3>Line diff</h3><DiffView diff={seen.diff} /></div>
          </div>
        {:else}<p class="muted small">No earlier revision</p>{/if}
      </Section>
      <Pipelines path="{configs.path(name)}/pipelines?revision={number}&from={against}" files={seen.revision.files} config={latest === number ? name : undefined} aside={against > 0 ? `changes since revision ${against} are marked` : null} />
      <Section title="Files" folded={against > 0} aside={count(seen.revision.files.length, 'file')}><FilesView files={seen.revision.files} /></Section>
      <Fingerprint name="Revision hash" text={seen.revision.hash} />
      <AsCommand command="muster configs show {shellQuote(name)} --revision {number}" call={curl(window.location.origin, `${api.base}${configs.path(name)}/revisions/${number}`)} />
    {/if}
  {/if}
</div>

<style>
  .compare { display: grid; grid-template-columns: minmax(0, 2fr) minmax(0, 3fr); gap: var(--u4) var(--u6); padding-top: var(--u3); }
  .compare > div { min-width: 0; }
  label { display: inline-flex; align-items: center; gap: var(--u2); max-width: 100%; }
  select { max-width: 100%; }
  @media (max-width: 900px) {
    .compare { grid-template-columns: minmax(0, 1fr); }
  }
</style>

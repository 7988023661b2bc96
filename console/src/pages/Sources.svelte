<!-- Git sources: the state of each one's latest commit, and approval of a commit that waits. -->
<script lang="ts">
  import ActButton from '../components/ActButton.svelte';
  import Age from '../components/Age.svelte';
  import ApproveCommitDialog from '../components/ApproveCommitDialog.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import CommitChecks from '../components/CommitChecks.svelte';
  import CommitName from '../components/CommitName.svelte';
  import ConfirmButton from '../components/ConfirmButton.svelte';
  import Fault from '../components/Fault.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import Prose from '../components/Prose.svelte';
  import SourceControls from '../components/SourceControls.svelte';
  import SourceDialog from '../components/SourceDialog.svelte';
  import StatusMark from '../components/StatusMark.svelte';
  import Table from '../components/Table.svelte';
  import WebhookSecret from '../components/WebhookSecret.svelte';
  import { api } from '../lib/api';
  import { attentionWords } from '../lib/conditions';
  import type { Schema } from '../lib/openapi';
  import { assignmentHref, deploymentHref } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl, shellQuote } from '../lib/shell';
  import { awaitsCi, branchWords, phaseMark, sources, type Source } from '../lib/sources';
  import { Submission } from '../lib/submission.svelte';
  import { count, oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  const COLUMNS = [
    { id: 'name', head: 'Source', least: 170 }, { id: 'state', head: 'State', least: 110 }, { id: 'commit', head: 'Latest commit', least: 240, fold: 2, label: '' },
    { id: 'buttons', head: 'Actions', least: 260, fold: 1, label: '' },
  ];
  // No event announces a change of a source.
  const watched = new Watched(sources.list, { repeatMs: 2000 });
  $effect(() => watched.follow());
  let editing = $state.raw<{ source: Source | null } | null>(null);
  let saved = $state.raw<Schema['SavedSource'] | null>(null);
  let approving = $state.raw<Source | null>(null);
  const syncing = new Submission();

  function summary(all: Source[]): string {
    const stuck = all.filter(({ state }) => state === 'failed' || state === 'waiting');
    const parts = [count(all.length, 'source'), stuck.length > 0 && `${stuck.length} failed or waiting for approval`, attentionWords(all.filter((one) => !stuck.includes(one)))];
    return all.length === 0 ? 'No sources yet' : `${parts.filter(Boolean).join('; ')}.`;
  }

  const sync = (name: string) => syncing.run(() => sources.sync(name).finally(() => watched.soon()));
</script>

{#snippet cell(id: string, source: Source)}
  {@const { name, settings } = source}
  {#if id === 'name'}{name}<bdi class="detail">{oneLine(`${settings.url}, ${settings.branch}${settings.path ? `, ${settings.path}` : ''}`, 300)}</bdi>
    {#if source.staging_of}<span class="detail">Staging of {source.staging_of}</span>{/if}
    {#if source.volumes?.length}<bdi class="detail">Volumes: {oneLine(source.volumes.join(', '), 300)}</bdi>{/if}
  {:else if id === 'state'}<span class="phase"><StatusMark kind="task" word={source.phase ?? source.state} as={phaseMark(source)} conditions={source.conditions} /></span>{#if source.checked_at}<span class="detail">checked <Age time={source.checked_at} /></span>{/if}
  {:else if id === 'commit'}
    {#if source.commit}<CommitName id={source.commit} subject={source.subject} />{/if}
    {#if source.deployment}<a href={deploymentHref(source.deployment)}>Deployment {source.deployment}</a>{/if}
    {#each source.assignments as assignment (assignment)}<a class="rollout" href={assignmentHref(assignment)}>Rollout {assignment}</a>{/each}
    {#if branchWords(source)}<bdi class="detail">{branchWords(source)}</bdi>{/if}
    {#each [...source.reasons, ...source.warnings] as line, at (at)}<bdi class="detail"><Prose text={oneLine(line, 600)} /></bdi>{/each}
    <CommitChecks checks={source.checks} />
  {:else}
    {#if !session.whyNot('operator')}
      {#if awaitsCi(source)}<button type="button" class="button plain" aria-label="Skip CI for {name}" onclick={() => (approving = source)}>Skip CI</button>
      {:else if source.state === 'waiting'}<button type="button" class="button plain" aria-label="Approve {name}" onclick={() => (approving = source)}>Approve</button>{/if}
      {#if source.phase !== 'paused'}<button type="button" class="button plain" aria-label="Sync {name}" onclick={() => sync(name)}>Sync</button>{/if}
      <SourceControls {source} look="plain" onchange={() => watched.soon()} />
    {/if}
    {#if !session.whyNot('admin')}
      <button type="button" class="button plain" aria-label="Edit {name}" onclick={() => (editing = { source })}>Edit</button>
      <ConfirmButton
        label="Remove" look="plain danger" name="Remove {name}" title="Remove the source {name}?" action="Remove source" danger
        command="muster sources rm {shellQuote(name)}" item={source} act={(shown) => sources.remove(shown).then(() => watched.now())}>
        <p>New commits are no longer deployed. What it deployed keeps running.</p>
        {#if source.previews}<p>Its previews are deleted with their data.</p>{/if}
      </ConfirmButton>
    {/if}
  {/if}
{/snippet}

<svelte:head><title>Git sources · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="Git sources" summary={watched.value && summary(watched.value)}>
    <ActButton look="primary" why={session.whyNot('admin')} onclick={() => (editing = { source: null })}>Add source</ActButton>
  </PageTitle>
  <Fault what="Could not load the sources" error={watched.error} />
  <Fault what="Could not start the sync" error={syncing.error} />
  {#if saved?.secret}<WebhookSecret source={saved.source} secret={saved.secret} onclose={() => (saved = null)} />{/if}
  {#if watched.value}<Table caption="Sources" columns={COLUMNS} rows={watched.value} key={({ name }) => name} {cell} none="Add a repository, and each push to its branch is deployed or rolled out." />{/if}
  <AsCommand command="muster sources list" call={curl(window.location.origin, `${api.base}/sources`)} more={[{ name: 'add', text: 'muster sources set NAME URL' }]} />
</div>

{#if editing}<SourceDialog source={editing.source} onsaved={(value) => ((saved = value), watched.now())} onclose={() => (editing = null)} />{/if}
{#if approving}<ApproveCommitDialog source={approving} ondone={() => watched.soon()} onclose={() => (approving = null)} />{/if}

<style>
  .phase :global(.mark) { white-space: normal; }
  .rollout { margin-right: var(--u2); }
</style>

<!-- The Git source of a project: its repository and latest commit, and the ways to change it. -->
<script lang="ts">
  import type { Schema } from '../lib/openapi';
  import { session } from '../lib/session.svelte';
  import { awaitsCi, branchWords, phaseMark, sources, type Source } from '../lib/sources';
  import { Submission } from '../lib/submission.svelte';
  import { oneLine, visible } from '../lib/text';
  import AppDialog from './AppDialog.svelte';
  import ApproveCommitDialog from './ApproveCommitDialog.svelte';
  import CommitChecks from './CommitChecks.svelte';
  import CommitName from './CommitName.svelte';
  import DomainDialog from './DomainDialog.svelte';
  import Fault from './Fault.svelte';
  import KeyValues, { type Fact } from './KeyValues.svelte';
  import ManualLink from './ManualLink.svelte';
  import Prose from './Prose.svelte';
  import SourceControls from './SourceControls.svelte';
  import SourceDialog from './SourceDialog.svelte';
  import StatusMark from './StatusMark.svelte';
  import WebhookSecret from './WebhookSecret.svelte';

  const { source, onchange }: { source: Source; onchange: () => void } = $props();
  const { url = '', branch = '', path = '' } = $derived(source.settings);
  let editing = $state<'app' | 'approval' | 'domain' | 'source' | null>(null);
  let saved = $state.raw<Schema['SavedSource'] | null>(null);
  const syncing = new Submission();

  const details = $derived.by(() => {
    const facts: Fact[] = [];
    if (source.volumes?.length) facts.push({ name: 'Volumes', value: source.volumes.join(', ') });
    if (source.staging_of) facts.push({ name: 'Staging of', value: source.staging_of });
    return facts;
  });

  const retry = () => syncing.run(() => sources.sync(source.name).finally(onchange));
</script>

{#snippet address()}{#if /^https?:/.test(url)}<a href={url.replace(/\.git$/, '')} target="_blank" rel="noreferrer">{url.replace(/^https?:\/\//, '')}</a>{:else}{url}{/if}{/snippet}
{#snippet commit()}
  {#if source.commit}<CommitName id={source.commit} subject={source.subject} />{/if}
  <StatusMark kind="task" word={source.phase ?? source.state} as={phaseMark(source)} />
  <CommitChecks checks={source.checks} />
{/snippet}

<div class="repository">
  <KeyValues facts={[{ name: 'URL', value: address }, { name: 'Branch', value: path ? `${branch}, in ${path}` : branch }, { name: 'Latest commit', value: commit }, ...details]} />
  {#if branchWords(source)}<p class="muted small"><bdi>{branchWords(source)}</bdi></p>{/if}
  {#if source.proposal?.length}<pre class="mono small" aria-label="Detected app">{source.proposal.map(visible).join('\n')}</pre>{/if}
  {#each source.warnings as warning, at (at)}<p class="muted small"><bdi><Prose text={oneLine(warning, 600)} /></bdi></p>{/each}
  <Fault what="Could not start the sync" error={syncing.error} />
  {#if saved?.secret}<WebhookSecret source={saved.source} secret={saved.secret} onclose={() => (saved = null)} />
  {:else}
    <details class="small">
      <summary>Push webhook</summary>
      <p><code class="mono">{source.hook_url}</code></p>
      {#if source.hook_warning}<p>Note: <Prose text={oneLine(source.hook_warning, 600)} />. <ManualLink to="guide/real-servers#webhooks" /></p>{/if}
    </details>
  {/if}
  <div class="actions">
    {#if source.state === 'failed' && !session.whyNot('operator')}<button type="button" class="button" onclick={retry}>Retry</button>{/if}
    {#if awaitsCi(source) && !session.whyNot('operator')}<button type="button" class="button" onclick={() => (editing = 'approval')}>Skip CI</button>{/if}
    {#if !session.whyNot('operator')}<SourceControls {source} {onchange} />{/if}
    {#if !session.whyNot('admin')}
      <button type="button" class="button" onclick={() => (editing = 'app')}>App settings</button>
      {#if source.app?.domain}<button type="button" class="button" onclick={() => (editing = 'domain')}>Change domain</button>{/if}
      <button type="button" class="button" onclick={() => (editing = 'source')}>Edit source</button>
    {/if}
  </div>
</div>

{#if editing === 'app'}<AppDialog {source} ondone={onchange} onclose={() => (editing = null)} />
{:else if editing === 'approval'}<ApproveCommitDialog {source} ondone={onchange} onclose={() => (editing = null)} />
{:else if editing === 'domain'}<DomainDialog {source} project={source.settings.project ?? source.name} service={source.app?.service ?? 'web'} ondone={onchange} onclose={() => (editing = null)} />
{:else if editing}<SourceDialog {source} onsaved={(value) => ((saved = value), onchange())} onclose={() => (editing = null)} />{/if}

<style>
  .repository { display: grid; gap: var(--u3); grid-template-columns: minmax(0, 1fr); overflow-wrap: anywhere; }
  pre { margin: 0; white-space: pre-wrap; }
</style>

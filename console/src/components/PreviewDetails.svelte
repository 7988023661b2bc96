<!-- One preview of a pull request or a branch, with its actions. -->
<script lang="ts">
  import type { Schema } from '../lib/openapi';
  import { describeInitialData, previews, type Preview } from '../lib/previews';
  import { deploymentHref } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { awaitsCi, phaseMark } from '../lib/sources';
  import { taskPath } from '../lib/tasks';
  import { oneLine } from '../lib/text';
  import { preciseSpan } from '../lib/time';
  import Age from './Age.svelte';
  import ApproveCommitDialog from './ApproveCommitDialog.svelte';
  import CodeView from './CodeView.svelte';
  import CommitChecks from './CommitChecks.svelte';
  import CommitName from './CommitName.svelte';
  import ConfirmButton from './ConfirmButton.svelte';
  import KeyValues, { type Fact } from './KeyValues.svelte';
  import PreviewLogin from './PreviewLogin.svelte';
  import Prose from './Prose.svelte';
  import Section from './Section.svelte';
  import StatusMark from './StatusMark.svelte';

  interface Props {
    preview: Preview;
    /** The parent source's setting, which a reset applies. */
    initialData?: Schema['PreviewData'];
    onchange: () => void;
  }
  const { preview, initialData, onchange }: Props = $props();
  const { name, request, source, ended, data } = $derived(preview);
  const title = $derived(request === null ? `Branch ${oneLine(source.settings.branch ?? '', 80)}` : `Pull request #${request}${preview.request_title ? `: ${oneLine(preview.request_title, 120)}` : ''}`);
  let approving = $state(false);
</script>

{#snippet phase()}<StatusMark kind="task" word={source.phase ?? source.state} as={phaseMark(source)} />{/snippet}
{#snippet address()}<a href={preview.url} target="_blank" rel="noreferrer">{preview.url}</a>{/snippet}
{#snippet expiry()}<Age time={preview.expires_at} />{/snippet}
{#snippet commit()}
  {#if source.commit}<CommitName id={source.commit} subject={source.subject} />{:else}<span class="muted">not fetched yet</span>{/if}
  {#if source.deployment}<a href={deploymentHref(source.deployment)}>Deployment {source.deployment}</a>{/if}
  <CommitChecks checks={source.checks} />
{/snippet}
{#snippet copy()}{#if data}{data.is_masked ? 'Masked' : data.masking_task ? 'Unchecked' : 'Unmasked'} copy of production, taken <Age time={data.taken_at} />{/if}{/snippet}
{#snippet masking()}{#if data?.masking_task}<a href={taskPath(data.masking_task)}>Log of the masking job</a>{/if}{/snippet}
{#snippet login()}{#if data}<PreviewLogin {name} user={data.user} password={data.password} />{/if}{/snippet}
{#snippet migrations()}
  {#each data?.migrations ?? [] as migration (migration.name)}<p><code>{oneLine(migration.name, 130)}</code> took {preciseSpan(migration.duration_ms)}</p>{/each}
{/snippet}

<Section {title} aside={preview.is_fork ? `${name}, from a fork or a bot` : name}>
  <div class="preview">
    {#if preview.request_url}<p><a href={preview.request_url} target="_blank" rel="noreferrer">Open pull request #{request}</a></p>{/if}
    {#if ended}<p>Ended, because {ended}.</p>
    {:else}
      {@const missing: Fact[] = preview.missing_variables.length > 0 ? [{ name: 'Missing variables', value: preview.missing_variables.join(', '), code: true }] : []}
      {@const masked: Fact[] = data?.masking_task ? [{ name: 'Masking', value: masking }] : []}
      {@const copied: Fact[] = data ? [{ name: 'Data', value: copy }, ...masked, { name: 'Login', value: login }] : []}
      {@const migrated: Fact[] = data?.migrations.length ? [{ name: 'Migrations', value: migrations }] : []}
      <KeyValues facts={[{ name: 'State', value: phase }, { name: 'URL', value: address }, { name: 'Latest commit', value: commit }, { name: 'Expires', value: expiry }, ...copied, ...migrated, ...missing]} />
      {#each source.reasons as reason, at (at)}<p><bdi><Prose text={oneLine(reason, 600)} /></bdi></p>{/each}
      {#each source.warnings as warning, at (at)}<p class="muted small"><bdi><Prose text={oneLine(warning, 600)} /></bdi></p>{/each}
      {#if preview.merge_plan.length > 0}
        <details><summary>What merging would change in production</summary><CodeView name="merge plan of {name}" text={preview.merge_plan.join('\n')} numbers={false} /></details>
      {/if}
    {/if}
    {#if !session.whyNot('operator')}
      <div class="actions">
        {#if !ended && awaitsCi(source)}<button type="button" class="button" aria-label="Skip CI for {name}" onclick={() => (approving = true)}>Skip CI</button>
        {:else if !ended && source.state === 'waiting'}<button type="button" class="button" aria-label="Approve {name}" onclick={() => (approving = true)}>Approve</button>{/if}
        <ConfirmButton
          label="Reset" name="Reset {name}" title="Reset {name}?" action="Reset preview" danger
          command="muster previews reset {shellQuote(name)}" act={() => previews.reset(name).finally(onchange)}>
          <p>Its data is deleted, and it is deployed again with {describeInitialData(initialData, preview.is_fork)}.</p>
        </ConfirmButton>
        <ConfirmButton
          label="Remove" look="danger" name="Remove {name}" offered={!ended} title="Remove {name}?" action="Remove preview" danger
          command="muster previews rm {shellQuote(name)}" act={() => previews.remove(name).finally(onchange)}>
          <p>It is deleted with its data.{request === null ? '' : ' A push to its pull request brings it back.'}</p>
        </ConfirmButton>
      </div>
    {/if}
  </div>
</Section>

{#if approving}<ApproveCommitDialog {source} ondone={onchange} onclose={() => (approving = false)} />{/if}

<style>
  .preview { display: grid; gap: var(--u3); grid-template-columns: minmax(0, 1fr); overflow-wrap: anywhere; }
</style>

<!-- Why a deployment failed, with the end of its log and the ways to fix it. -->
<script lang="ts">
  import { failuresOf } from '../lib/failures';
  import { deploymentHref, logsHref } from '../lib/router.svelte';
  import { deploymentSentence, hasFailed } from '../lib/service-words';
  import type { Deployment } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { taskPath } from '../lib/tasks';
  import { visible } from '../lib/text';
  import DeployDialog from './DeployDialog.svelte';
  import Notice from './Notice.svelte';
  import Prose from './Prose.svelte';
  import VariablesDialog from './VariablesDialog.svelte';

  interface Props {
    deployment: Deployment;
    /** Only the latest deployment offers fixes: the files of an older one would undo later changes. */
    isLatest: boolean;
    /** Names the deployment and links to it, for pages other than its own. */
    linked?: boolean;
  }
  const { deployment, isLatest, linked = false }: Props = $props();
  const { id, project } = $derived(deployment);
  const failures = $derived(failuresOf(deployment));
  const job = $derived(failures.find((failure) => failure.job)?.job);
  /** An app that printed something has started, so its settings are the likelier fault. */
  const hasLog = $derived(failures.some(({ log }) => log));
  const body = $derived({ redeploy: { deployment: id }, message: `Retry deployment ${id}` });
  let dialog = $state<'variables' | 'retry' | null>(null);
</script>

{#if failures[0]}
  <Notice tone={['done', 'superseded'].includes(deployment.state) ? 'warn' : 'bad'} title={linked ? deploymentSentence(deployment) : failures[0].cause}>
    {#each failures as { cause, log }, at (at)}
      {#if linked || at > 0}<p><bdi><Prose text={visible(cause)} /></bdi></p>{/if}
      {#if log}<pre>{visible(log)}</pre>{/if}
    {/each}
    {#if deployment.next_step}
      <p>
        {#if !isLatest}A later deployment has followed, so this advice is out of date:{/if}
        <bdi><Prose text={visible(deployment.next_step)} /></bdi>
      </p>
    {/if}
    <div class="actions">
      {#if isLatest && hasFailed(deployment) && !session.whyNot('operator')}
        <button type="button" class="button" class:primary={hasLog && !linked} onclick={() => (dialog = 'variables')}>Fix variables</button>
        <a class="button" class:primary={!hasLog && !linked} href="/deploy?{new URLSearchParams({ project, deployment: id })}">Fix Compose file</a>
        {#if deployment.state === 'rolled back'}<button type="button" class="button" onclick={() => (dialog = 'retry')}>Deploy again</button>{/if}
      {/if}
      <a href={job ? taskPath(job) : `${logsHref(project)}&deployment=${id}`}>View logs</a>
      {#if linked}<a href={deploymentHref(id)}>See deployment {id}</a>{/if}
    </div>
  </Notice>
{/if}

{#if dialog === 'variables'}<VariablesDialog {project} deployment={id} onclose={() => (dialog = null)} />
{:else if dialog === 'retry'}
  <DeployDialog title="Deploy the files of deployment {id} again?" {project} {body} unchanged={{ why: 'These files are already deployed.' }} onclose={() => (dialog = null)} />
{/if}

<style>
  pre { margin: var(--u2) 0; padding: var(--u2) var(--u3); border: 1px solid var(--line); border-radius: var(--radius); background: var(--bg-sunk); line-height: 18px; white-space: pre-wrap; }
  .actions { padding-top: var(--u2); }
</style>

<!-- The progress of a service's move, with a way to cancel it, or why its latest move failed. -->
<script lang="ts">
  import { cancelPath, moves, progressText } from '../lib/moves';
  import { planOf } from '../lib/plans';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { visible } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import Notice from './Notice.svelte';
  import PlanDialog from './PlanDialog.svelte';
  import Prose from './Prose.svelte';

  const { project, service }: { project: string; service: string } = $props();
  const PROGRESS_MS = 1000;
  const FAILURE_SHOWN_MS = 24 * 3600 * 1000;
  const watched = new Watched(() => moves.latest(project, service));
  $effect(() => watched.follow(['projects', project]));
  const move = $derived(watched.value);
  const isRunning = $derived(move?.finished_at === null);
  // No event reports the bytes that have been sent.
  $effect(() => {
    if (!isRunning) return;
    const timer = setInterval(() => watched.soon(), PROGRESS_MS);
    return () => clearInterval(timer);
  });
  let isCancelling = $state(false);
  let force = $state(false);
</script>

{#if move && isRunning}
  <Notice tone={move.returning ? 'warn' : 'info'} title="Moving {move.returning ? 'back ' : ''}from {move.from} to {move.to}">
    {visible(progressText(move))}
    {#if !session.whyNot('operator')}<button type="button" class="button" onclick={() => (isCancelling = true)}>Cancel move</button>{/if}
  </Notice>
  {#if isCancelling}
    <PlanDialog request={planOf(cancelPath(move), { force })} title="Cancel the move?" action="Cancel move" danger={force} act={() => moves.cancel(move, force)} onclose={() => (isCancelling = false)}
      command="muster services move {shellQuote(`${project}/${service}`)} --cancel{force ? ' --force' : ''}">
      {#if move.state === 'starting'}<label><input type="checkbox" data-consent bind:checked={force} /> If {move.to} is unreachable, give up what was written there</label>{/if}
    </PlanDialog>
  {/if}
{:else if move?.state === 'failed' && Date.now() - Date.parse(move.finished_at ?? '') < FAILURE_SHOWN_MS}
  <Notice tone="warn" title="The last move failed"><Prose text={visible(move.error ?? '')} /></Notice>
{/if}

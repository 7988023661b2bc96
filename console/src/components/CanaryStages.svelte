<!-- The canary stages of a deployment, with the traffic of both releases and the approval. Empty without a canary. -->
<script lang="ts">
  import { canary, takesApproval, trafficWords, type CanaryStage } from '../lib/canary';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { count, oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import ActButton from './ActButton.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Fault from './Fault.svelte';
  import Notice from './Notice.svelte';
  import Section from './Section.svelte';
  import StatusMark from './StatusMark.svelte';
  import Table from './Table.svelte';

  const { id, running }: { id: string; running: boolean } = $props();
  const POLL_MS = 2000;
  const COLUMNS = [
    { id: 'service', head: 'Service', least: 90 }, { id: 'share', head: 'Share', least: 50, number: true }, { id: 'state', head: 'State', least: 160 },
    { id: 'new', head: 'New release', least: 280, fold: 1 }, { id: 'old', head: 'Old release', least: 280, fold: 1 },
  ];
  const watched = new Watched(() => canary.stages(id));
  $effect(() => watched.follow('projects'));
  const stages = $derived(watched.value ?? []);
  const waiting = $derived(stages.filter(takesApproval));
  const unjudged = $derived(stages.filter(({ state }) => state === 'not judged').length);
  const polls = $derived(running && stages.length > 0);
  // Request counters emit no events.
  $effect(() => {
    if (!polls) return;
    const timer = setInterval(() => watched.soon(), POLL_MS);
    return () => clearInterval(timer);
  });

  const nameOf = (stage: CanaryStage): string => `${stage.service} at ${stage.percent}%`;
  const hasTraffic = (stage: CanaryStage): boolean => !['pending', 'cancelled'].includes(stage.state) || stage.new.requests + stage.old.requests > 0;
  const waitingNames = $derived(waiting.map(nameOf).join(', '));
  /** The stages that waited when the dialog opened. The server approves whichever wait now. */
  let asked = $state<string | null>(null);
</script>

{#snippet cell(column: string, stage: CanaryStage)}
  {#if column === 'service'}{stage.service}
  {:else if column === 'share'}{stage.percent}%
  {:else if column === 'state'}
    <StatusMark kind="canary" word={stage.state} />
    {#if stage.approved_by}<span class="detail">approved by <bdi>{oneLine(stage.approved_by, 60)}</bdi></span>{/if}
  {:else if hasTraffic(stage)}{trafficWords(column === 'new' ? stage.new : stage.old)}
  {:else}<span class="muted">–</span>{/if}
{/snippet}

<Fault what="Could not load the canary stages" error={watched.error} />
{#if unjudged > 0}
  <Notice tone="warn" title="{unjudged} of {count(stages.length, 'canary stage')} not judged">There were too few requests to compare the releases.</Notice>
{/if}
{#if stages.length > 0}
  <Section title="Canary">
    <Table caption="Canary stages" columns={COLUMNS} rows={stages} key={nameOf} {cell} has={(_, stage) => hasTraffic(stage)} />
    {#if waiting.length > 0}<div class="fields"><ActButton look="primary" why={session.whyNot('operator')} onclick={() => (asked = waitingNames)}>Approve</ActButton></div>{/if}
  </Section>
{/if}

{#if asked !== null}
  <ConfirmDialog
    title="Approve {asked}?" action="Approve {count(waiting.length, 'stage')}" command="muster deployments approve {shellQuote(id)}"
    why={asked === waitingNames ? null : 'The stages have changed. Close this dialog and review them.'}
    act={() => canary.approve(id).finally(() => watched.soon())} onclose={() => (asked = null)}>
    {#each waiting as stage (nameOf(stage))}
      {@const next = stages.find(({ service, percent }) => service === stage.service && percent > stage.percent)}
      <p>The new release of {stage.service} {next ? `gets ${next.percent}% of the requests` : 'replaces the old one'}.</p>
      <p class="muted">New: {trafficWords(stage.new)}<br />Old: {trafficWords(stage.old)}</p>
      {#if stage.state === 'too little traffic'}<Notice tone="warn" title="Too little traffic to compare the releases">The stage ends as “not judged”.</Notice>{/if}
    {/each}
  </ConfirmDialog>
{/if}

<!-- The choices for replicas that are stranded on an offline host: wait, or fence the host. -->
<script lang="ts">
  import { planOf } from '../lib/plans';
  import { availability } from '../lib/availability';
  import { hostPath, type Host } from '../lib/hosts';
  import type { Replica } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { count } from '../lib/text';
  import ActButton from './ActButton.svelte';
  import PlanDialog from './PlanDialog.svelte';
  import Notice from './Notice.svelte';

  const { host, replicas, ondone }: { host: Host; replicas: Replica[]; ondone: () => void } = $props();
  const stranded = $derived(replicas.filter(({ state }) => state === 'stranded'));
  const projects = $derived([...new Set(stranded.map(({ project }) => project))]);
  let draft = $state<{ project: string; emptyVolumes: boolean } | null>(null);
</script>

{#if host.state === 'offline' && stranded.length > 0}
  <Notice tone="warn" title={count(stranded.length, 'stranded replica')}>
    <p>Singletons and replicas with volumes never move automatically. Wait for the host to return, or fence it to start them elsewhere.</p>
    <div class="fields"><ActButton why={session.whyNot('admin')} onclick={() => (draft = { project: '', emptyVolumes: false })}>Fence host</ActButton></div>
  </Notice>
{/if}

{#if draft}
  {@const { project, emptyVolumes } = draft}
  <PlanDialog
    request={planOf(`${hostPath(host.id)}/fence`, { project: project || null, empty_volumes: emptyVolumes })} title="Fence {host.name}?" action="Fence" danger typed={host.name} act={() => availability.fence(host.id, project, emptyVolumes).then(ondone)} onclose={() => (draft = null)}
    command="muster hosts fence {shellQuote(host.name)}{project ? ` --project ${project}` : ''}{emptyVolumes ? ' --empty-volumes' : ''}">
    <p>The host is cordoned and its singletons start elsewhere. <strong>Make sure that it is powered off</strong>, or they run twice until it reconnects.</p>
    <div class="form">
      <label>Project
        <select class="field" bind:value={draft.project}><option value="">all projects</option>{#each projects as name (name)}<option>{name}</option>{/each}</select>
      </label>
      <label><input type="checkbox" bind:checked={draft.emptyVolumes} /> Also start services with data, on new empty volumes. The old data stays on the host.</label>
    </div>
  </PlanDialog>
{/if}

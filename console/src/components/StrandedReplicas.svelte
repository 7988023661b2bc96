<!-- The choices for replicas that are stranded on an offline host: wait, recover them from backups, or fence the host. -->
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
  let draft = $state<{ verb: 'recover' | 'fence'; project: string; emptyVolumes: boolean } | null>(null);
</script>

{#if host.state === 'offline' && stranded.length > 0}
  <Notice tone="warn" title={count(stranded.length, 'stranded replica')}>
    <p>Singletons and replicas with volumes never move automatically. Wait for the host to return, or start them elsewhere from their backups. Fencing restores nothing.</p>
    <div class="fields">
      <ActButton why={session.whyNot('admin')} onclick={() => (draft = { verb: 'recover', project: '', emptyVolumes: false })}>Recover from backups</ActButton>
      <ActButton why={session.whyNot('admin')} onclick={() => (draft = { verb: 'fence', project: '', emptyVolumes: false })}>Fence host</ActButton>
    </div>
  </Notice>
{/if}

{#if draft}
  {@const { verb, project, emptyVolumes } = draft}
  {@const action = verb === 'fence' ? 'Fence' : 'Recover'}
  <PlanDialog
    request={planOf(`${hostPath(host.id)}/${verb}`, { project: project || null, empty_volumes: emptyVolumes })} title="{action} {host.name}?" {action} danger typed={host.name} act={() => availability[verb](host.id, project, emptyVolumes).then(ondone)} onclose={() => (draft = null)}
    command="muster hosts {verb} {shellQuote(host.name)}{project ? ` --project ${project}` : ''}{emptyVolumes ? ' --empty-volumes' : ''}">
    <p>The host is cordoned and its {verb === 'fence' ? 'singletons' : 'services'} start elsewhere. <strong>Make sure that it is powered off</strong>, or they run twice until it reconnects.</p>
    <label>Project
      <select class="field" bind:value={draft.project}><option value="">all projects</option>{#each projects as name (name)}<option>{name}</option>{/each}</select>
    </label>
    <label><input type="checkbox" data-consent bind:checked={draft.emptyVolumes} /> Also start services with {verb === 'fence' ? 'data' : 'data that has no backup'}, on new empty volumes. The old data stays on the host.</label>
  </PlanDialog>
{/if}

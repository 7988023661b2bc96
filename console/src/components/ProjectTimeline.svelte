<!-- The times that a whole project can return to. The server chooses the backups of each. -->
<script lang="ts">
  import { clock } from '../lib/clock.svelte';
  import { planOf } from '../lib/plans';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { count, number } from '../lib/text';
  import { absolute } from '../lib/time';
  import { volumes, type ProjectPoint } from '../lib/volumes';
  import PlanDialog from './PlanDialog.svelte';
  import Section from './Section.svelte';
  import Table from './Table.svelte';

  interface Props {
    project: string;
    /** Newest first. */
    points: ProjectPoint[];
    ondone: () => void;
  }
  const { project, points, ondone }: Props = $props();
  const DAYS = 14;
  const DAY_MS = 86_400_000;
  const FIRST = 3;
  const COLUMNS = [{ id: 'time', head: 'Time', least: 170 }, { id: 'volumes', head: 'Volumes', least: 160, fold: 1 }, { id: 'controls', head: 'Actions', least: 100 }];
  let showsAll = $state(false);
  let isBackingUp = $state(false);
  let chosen = $state.raw<ProjectPoint | null>(null);
  /** Another time in a continuous backup, as typed. */
  let local = $state('');

  const ages = $derived(points.map(({ at }) => Math.max(0, Math.floor((clock.now - Date.parse(at)) / DAY_MS))));
  /** The oldest first. */
  const days = $derived(Array.from({ length: DAYS }, (_, at) => ages.includes(DAYS - 1 - at)));
  const mayChange = $derived(!session.whyNot('operator'));
  const request = $derived({ all_of: project, at: local && absolute(local) ? new Date(local).toISOString() : chosen?.at });

  function choose(point: ProjectPoint): void {
    local = '';
    chosen = point;
  }
</script>

{#snippet cell(id: string, point: ProjectPoint)}
  {#if id === 'time'}{absolute(point.at)}
  {:else if id === 'volumes'}{point.volumes.map(({ volume }) => volume).join(', ')}
    {#if point.without_backup.length > 0}<span class="detail">No backup of {point.without_backup.join(', ')}</span>{/if}
  {:else if mayChange}<button type="button" class="button plain" aria-label="Restore project {project} to {absolute(point.at)}" onclick={() => choose(point)}>Restore project</button>{/if}
{/snippet}

<Section title="Timeline of {project}" aside="all its data at one time">
  <div class="days" role="img" aria-label="{count(days.filter(Boolean).length, 'day')} with a backup">{#each days as kept, at (at)}<i class:kept></i>{/each}</div>
  <p class="ends muted"><span>{DAYS} days ago</span><span>now</span></p>
  <Table caption="Restore points of {project}" columns={COLUMNS} rows={showsAll ? points : points.slice(0, FIRST)} key={(point) => point.at} {cell} none="No backups yet" />
  <p class="fields">
    {#if mayChange}<button type="button" class="button" aria-label="Back up project {project}" onclick={() => (isBackingUp = true)}>Back up project</button>{/if}
    {#if !showsAll && points.length > FIRST}<button type="button" class="button plain" onclick={() => (showsAll = true)}>Show {number(points.length - FIRST)} earlier</button>{/if}
  </p>
</Section>

{#if chosen}
  <PlanDialog request={planOf('/restores', request)} title="Restore all of {project}?" action="Restore project" danger act={() => volumes.restore(request).then(ondone)} onclose={() => (chosen = null)}
    command="muster backups restore {shellQuote(project)} --at {request.at}">
    {#if chosen.volumes.some(({ continuous }) => continuous)}<label>Another time, in your zone <input class="field" type="datetime-local" step="1" bind:value={local} /></label>{/if}
  </PlanDialog>
{/if}
{#if isBackingUp}
  <PlanDialog request={planOf('/project-backups', { project })} title="Back up all of {project}?" action="Back up project" act={() => volumes.backUpProject(project).then(ondone)}
    onclose={() => (isBackingUp = false)} command="muster backups create {shellQuote(project)}" />
{/if}

<style>
  .days { display: flex; gap: 3px; height: 20px; }
  i { flex: 1; border-radius: 4px; background: var(--bg-hover); }
  .kept { background: var(--ok-fill); }
  .ends { display: flex; justify-content: space-between; margin-block: 6px; font-size: var(--size-small); }
</style>

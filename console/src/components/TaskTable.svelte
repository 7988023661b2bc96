<!-- The history of builds or job runs, newest first, one page at a time. The filter is in the URL. -->
<script lang="ts">
  import { clock } from '../lib/clock.svelte';
  import { router } from '../lib/router.svelte';
  import { duration, KIND_NAMES, taskName, taskPath, tasks, type Task } from '../lib/tasks';
  import { oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import Age from './Age.svelte';
  import Fault from './Fault.svelte';
  import HostLink from './HostLink.svelte';
  import StatusMark from './StatusMark.svelte';
  import Table from './Table.svelte';

  const { kind, caption, none }: { kind: string; caption: string; none: string } = $props();
  const columns = $derived([
    { id: 'name', head: kind === 'build' ? 'Service' : 'Job', least: 140 }, { id: 'state', head: 'State', least: 150 }, { id: 'created', head: 'Created', least: 150, fold: 1 },
    { id: 'duration', head: 'Duration', least: 70, fold: 2 }, { id: 'host', head: 'Host', least: 90, fold: 3 },
  ]);
  const query = $derived(new URLSearchParams(router.search));
  const filter = $derived(Object.fromEntries(['project', 'service', 'name'].map((key) => [key, query.get(key) ?? ''] as const).filter(([, value]) => value)));
  const watched = new Watched(() => tasks.list({ ...filter, kind, before: query.get('before') ?? '', limit: '50' }));
  $effect(() => {
    void query;
    return watched.follow('projects');
  });
</script>

{#snippet cell(id: string, task: Task)}
  {#if id === 'name'}<a href={taskPath(task.id)}>{taskName(task)}</a>{#if task.kind !== 'build'}<span class="detail">{KIND_NAMES[task.kind]}</span>{/if}
  {:else if id === 'state'}
    <StatusMark kind="task" word={task.cancelling ? 'cancelling' : task.state} />
    {#if task.error || task.exit_code}<bdi class="detail">{oneLine(task.error ?? `exit code ${task.exit_code}`, 160)}</bdi>{/if}
  {:else if id === 'created'}<Age time={task.created_at} /> <span class="muted">by {oneLine(task.created_by, 60)}</span>
  {:else if id === 'duration'}{duration(task, clock.now) ?? '–'}
  {:else if task.host}<HostLink name={task.host} />{:else}–{/if}
{/snippet}

<Fault what="Could not load the history" error={watched.error} />
{#if query.size > 0}<p class="small">Showing {query.has('before') ? 'older entries' : 'only'} {oneLine(Object.values(filter).join('/'))}. <a href={router.path}>Show all</a></p>{/if}
{#if watched.value}
  {@const { items, next } = watched.value}
  <Table {caption} {columns} rows={items} key={(task) => task.id} {cell} {none} />
  {#if next}<p class="small"><a href="{router.path}?{new URLSearchParams({ ...filter, before: next })}">Older</a></p>{/if}
{/if}

<style>
  p { padding: var(--u2) 0; }
</style>

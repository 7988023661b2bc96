<!-- Who did what: the audit trail with filters in the address, before and after, and its export. -->
<script lang="ts">
  import AsCommand from '../components/AsCommand.svelte';
  import AuditList from '../components/AuditList.svelte';
  import Fault from '../components/Fault.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import { api } from '../lib/api';
  import { ACTIONS, actionSentence, audit, FILTERS } from '../lib/audit';
  import { router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl, shellQuote } from '../lib/shell';
  import { count } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  const asked = $derived(new URLSearchParams(router.search));
  const filter = $derived(Object.fromEntries([...FILTERS, 'cursor' as const].map((key) => [key, asked.get(key) ?? ''])));
  const filtered = $derived(FILTERS.some((key) => filter[key]));
  const list = new Watched(() => audit.list(filter));
  $effect(() => list.follow('configs', 'assignments'));
  $effect(() => {
    void filter;
    void list.now();
  });
  const sentence = $derived(!list.value ? null : list.value.total === 0 ? (filtered ? 'No matching events' : 'No activity yet') : `${count(list.value.total, 'event')}${filtered ? ` that ${list.value.total === 1 ? 'matches' : 'match'}` : ''}.`);
  const words = $derived(FILTERS.filter((key) => filter[key]).map((key) => `--${key} ${shellQuote(filter[key] ?? '')}`));
  const query = $derived(String(new URLSearchParams(Object.entries(filter).filter(([, value]) => value))));
  const exported = (format: string): string => `${api.base}/audit/export?${new URLSearchParams([['format', format], ...Object.entries(filter).filter(([key, value]) => value && key !== 'cursor')])}`;

  function change(part: Record<string, string>): void {
    const to = new URLSearchParams(Object.entries({ ...filter, cursor: '', ...part }).filter(([, value]) => value));
    router.go(`/activity${to.size ? `?${to}` : ''}`);
  }

  /** What a date field gives is the beginning of that day, here. */
  function day(key: 'since' | 'until', value: string): void {
    change({ [key]: value ? new Date(`${value}T00:00:00`).toISOString() : '' });
  }
  const dayOf = (time: string | undefined): string => {
    const at = new Date(time ?? '');
    return Number.isNaN(at.getTime()) ? '' : new Date(at.getTime() - at.getTimezoneOffset() * 60_000).toISOString().slice(0, 10);
  };
</script>

<svelte:head><title>Audit log · Muster</title></svelte:head>

<div class="page">
  <header>
    <PageTitle title="Audit log" summary={sentence} />
    <p class="muted">The audit log records every change with before and after values. It stores revisions and hashes, never secrets or configuration contents.</p>
  </header>
  <div class="filters" role="search">
    <label>Actor <input class="field" data-search value={filter.actor} onchange={(event) => change({ actor: event.currentTarget.value.trim() })} autocomplete="off" /></label>
    <label>Action <input class="field" value={filter.action} list="actions" placeholder="assignment" onchange={(event) => change({ action: event.currentTarget.value.trim() })} autocomplete="off" /></label>
    <datalist id="actions">{#each ACTIONS as action (action)}<option value={action}>{actionSentence(action)}</option>{/each}</datalist>
    <label>Object <input class="field" value={filter.object} placeholder="config/web" onchange={(event) => change({ object: event.currentTarget.value.trim() })} autocomplete="off" /></label>
    <label>From <input class="field" type="date" value={dayOf(filter.since)} onchange={(event) => day('since', event.currentTarget.value)} /></label>
    <label>Until <input class="field" type="date" value={dayOf(filter.until)} onchange={(event) => day('until', event.currentTarget.value)} /></label>
    {#if filtered}<a href="/activity">Show all</a>{/if}
  </div>
  <div class="actions">
    {#if session.whyNot('admin')}
      <span class="muted small">Export: {session.whyNot('admin')}</span>
    {:else}
      <a class="button" href={exported('csv')} download="audit.csv">Export CSV</a>
      <a class="button" href={exported('ndjson')} download="audit.ndjson">Export NDJSON</a>
    {/if}
  </div>
  <Fault what="Could not load the audit log" error={list.error}><button type="button" class="button" onclick={() => list.soon()}>Try again</button></Fault>
  {#if list.value && list.value.items.length > 0}
    <AuditList items={list.value.items} />
    <nav class="actions" aria-label="Pagination">
      {#if filter.cursor}<button type="button" class="button" onclick={() => change({})}>Newest</button>{/if}
      {#if list.value.next_cursor}<button type="button" class="button" onclick={() => change({ cursor: list.value?.next_cursor ?? '' })}>Older</button>{/if}
    </nav>
  {/if}
  <AsCommand command={['muster audit', ...words].join(' ')} call={curl(window.location.origin, `${api.base}/audit${query ? `?${query}` : ''}`)} />
</div>

<style>
  .filters { display: flex; flex-wrap: wrap; gap: var(--u2) var(--u3); align-items: center; font-size: var(--size); }
  label { display: inline-flex; align-items: center; gap: var(--u2); color: var(--text-muted); }
  .field { color: var(--text); }
  @media (max-width: 640px) {
    label { display: grid; gap: 0; flex: 1 1 140px; }
  }
</style>

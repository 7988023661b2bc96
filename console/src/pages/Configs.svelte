<!-- The list of configurations: what there is, who saved it last, and how many agents have it. -->
<script lang="ts">
  import { FileCode } from 'lucide';
  import ActButton from '../components/ActButton.svelte';
  import Age from '../components/Age.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import CodeView from '../components/CodeView.svelte';
  import Fault from '../components/Fault.svelte';
  import Icon from '../components/Icon.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import Table from '../components/Table.svelte';
  import { api } from '../lib/api';
  import { configs, type ConfigSummary } from '../lib/configs';
  import { configHref, router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl } from '../lib/shell';
  import { count, number, oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  const COLUMNS = [
    { id: 'name', head: 'Name', least: 110 }, { id: 'description', head: 'Description', least: 220, fold: 2, label: '', class: 'muted' }, { id: 'latest', head: 'Latest', least: 90 },
    { id: 'saved', head: 'Saved', least: 150, fold: 1 }, { id: 'agents', head: 'Agents', least: 90 },
  ];
  const q = $derived(new URLSearchParams(router.search).get('q') ?? '');
  const cursor = $derived(new URLSearchParams(router.search).get('cursor') ?? '');
  const list = new Watched(() => configs.list(q, cursor));
  let timer: ReturnType<typeof setTimeout> | undefined;

  $effect(() => list.follow('configs', 'assignments'));
  $effect(() => {
    void [q, cursor];
    void list.now();
  });

  function search(event: Event): void {
    const text = (event.currentTarget as HTMLInputElement).value;
    clearTimeout(timer);
    timer = setTimeout(() => router.go(text ? `/configs?q=${encodeURIComponent(text)}` : '/configs', true), 250);
  }

  const sentence = $derived.by(() => {
    if (!list.value) return null;
    if (list.value.total === 0) return q ? 'No matching configurations' : 'No configurations yet';
    const unused = list.value.items.filter((one) => one.assignments === 0).length;
    return `${count(list.value.total, 'configuration')}${unused ? `, ${number(unused)} unassigned` : ''}.`;
  });
</script>

{#snippet cell(id: string, one: ConfigSummary)}
  {#if id === 'name'}<span class="name"><Icon icon={FileCode} size={18} /><a href={configHref(one.name)} data-row>{one.name}</a></span>
  {:else if id === 'description'}<bdi>{oneLine(one.description, 120)}</bdi>
  {:else if id === 'latest'}revision {one.revision}
  {:else if id === 'saved'}<Age time={one.updated_at} /> <span class="muted">by {oneLine(one.author)}</span>
  {:else if one.agents > 0}<a href="/agents?config={encodeURIComponent(one.name)}">{number(one.agents)}</a>
  {:else}<span class="muted">{one.assignments === 0 ? 'unassigned' : '0'}</span>{/if}
{/snippet}

<svelte:head><title>Configurations · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="Configurations" summary={sentence}>
    <label><span class="visually-hidden">Search</span><input class="field" type="search" data-search placeholder="Search by name  ( / )" value={q} oninput={search} autocomplete="off" spellcheck="false" /></label>
    <ActButton look="primary" why={session.whyNot('operator')} onclick={() => router.go('/new-config')}>New configuration</ActButton>
  </PageTitle>
  <Fault what="Could not load the list" error={list.error}><button type="button" class="button" onclick={() => list.soon()}>Try again</button></Fault>
  {#if list.value && list.value.items.length > 0}
    <Table caption="Configurations" columns={COLUMNS} rows={list.value.items} key={(one) => one.name} {cell} has={(id, one) => id !== 'description' || one.description !== ''} />
    {#if list.value.next_cursor}<p><a class="button" href="/configs?{new URLSearchParams({ q, cursor: list.value.next_cursor })}">Next page</a></p>{/if}
  {:else if list.value && !q}
    <p>A configuration is a set of files with numbered revisions. Create one here, import the effective config from an agent's page, or use the CLI:</p>
    <CodeView text="muster configs apply web -f collector.yaml -m 'First version'" name="command" numbers={false} />
  {/if}
  <AsCommand command="muster configs list" call={curl(window.location.origin, `${api.base}/configs`)} />
</div>

<style>
  .name { display: flex; gap: 10px; color: var(--accent); }
</style>

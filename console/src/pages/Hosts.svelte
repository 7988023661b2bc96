<!-- The hosts: one sentence, the live table, and how a machine becomes one. The address holds the filter. -->
<script lang="ts">
  import ActButton from '../components/ActButton.svelte';
  import AddHost from '../components/AddHost.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import Capacity from '../components/Capacity.svelte';
  import FailoverStatus from '../components/FailoverStatus.svelte';
  import Fault from '../components/Fault.svelte';
  import HostTable from '../components/HostTable.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import { api } from '../lib/api';
  import { needsAttention } from '../lib/conditions';
  import { hostsSentence, isFound } from '../lib/host-words';
  import { hosts } from '../lib/hosts';
  import { router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl } from '../lib/shell';
  import { count, number } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  const SHOWN = ['online', 'offline', 'joining', 'needs you'];
  /** A command was made here: it and its list stay when its machine is the first host. */
  let adding = $state(false);
  const list = new Watched(() => hosts.list());
  $effect(() => list.follow('hosts', 'projects'));
  const asked = $derived(new URLSearchParams(router.search));
  const text = $derived(asked.get('q') ?? '');
  const show = $derived(asked.get('show') ?? '');
  const all = $derived(list.value?.items ?? []);
  const found = $derived(all.filter((host) => isFound(host, text) && (show === '' || host.state === show || (show === 'needs you' && needsAttention(host)))));

  function filtered(change: { q?: string; show?: string }, replace = false): void {
    const to = new URLSearchParams(Object.entries({ q: text, show, ...change }).filter(([, value]) => value));
    router.go(`/hosts${to.size ? `?${to}` : ''}`, replace);
  }
</script>

<svelte:head><title>Hosts · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="Hosts" summary={list.value && (session.scope && all.length === 0 ? 'No host is in your scope.' : hostsSentence(all))}>
    {#if all.length > 0}
      <ActButton look="primary" why={session.whyNotEverywhere('operator')} onclick={() => router.go('/hosts/add')}>Add host</ActButton>
      {#if session.whyNot('operator') && !session.scope}<a href="/hosts/add">Join tokens</a>{/if}
    {/if}
  </PageTitle>
  <FailoverStatus />
  <Fault what="Could not load hosts" error={list.error}><button type="button" class="button" onclick={() => list.soon()}>Try again</button></Fault>
  {#if list.value && !session.scope && (all.length === 0 || adding)}<div class="narrow"><AddHost onmade={() => (adding = true)} /></div>{/if}
  {#if all.length > 0}
    <Capacity hosts={all} picture />
    <div class="actions">
      <label>Search <input class="field" type="search" data-search value={text} placeholder="name, label, OS, address" oninput={(event) => filtered({ q: event.currentTarget.value }, true)} autocomplete="off" spellcheck="false" /></label>
      <label>Show
        <select class="field" value={show} onchange={(event) => filtered({ show: event.currentTarget.value })}>
          <option value="">all</option>
          {#each SHOWN as word (word)}<option value={word}>{word === 'needs you' ? 'needs attention' : word}</option>{/each}
        </select>
      </label>
    </div>
    {#if found.length > 0}<HostTable hosts={found} />{:else}<p class="muted">No matching hosts <a href="/hosts">Show all hosts</a></p>{/if}
    {#if found.length < all.length && found.length > 0}<p class="muted small">{number(found.length)} of {count(all.length, 'host')}. <a href="/hosts">Show all</a></p>{/if}
  {/if}
  <AsCommand command="muster hosts list" call={curl(window.location.origin, `${api.base}/hosts`)} more={[{ name: 'add', text: 'muster hosts add' }, { name: 'tokens', text: 'muster hosts tokens list' }]} />
</div>

<style>
  .narrow { max-width: 860px; }
  label { display: inline-flex; align-items: center; gap: var(--u2); font-size: var(--size); color: var(--text-muted); }
  select, input { color: var(--text); }
  input { width: 240px; }
  @media (max-width: 480px) {
    label:has(input) { flex: 1 1 100%; }
    input { flex: 1; width: auto; }
  }
</style>

<!-- How a machine becomes a host: the command, what comes of it, and the commands that were made before. -->
<script lang="ts">
  import AddHost from '../components/AddHost.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import JoinTokens from '../components/JoinTokens.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import Section from '../components/Section.svelte';
  import { api } from '../lib/api';
  import { hostsSentence } from '../lib/host-words';
  import { hosts } from '../lib/hosts';
  import { router } from '../lib/router.svelte';
  import { curl } from '../lib/shell';
  import { Watched } from '../lib/watched.svelte';

  const list = new Watched(() => hosts.list());
  const tokens = new Watched(() => hosts.tokens());
  $effect(() => list.follow('hosts'));
  $effect(() => tokens.follow('hosts'));
  const replace = new URLSearchParams(router.search).get('replace') ?? '';
</script>

<svelte:head><title>Add host · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="Add host" summary={list.value && hostsSentence(list.value.items)} crumbs={[['/hosts', 'Hosts']]} />
  <div><AddHost known={list.value?.items ?? []} {replace} onmade={() => tokens.soon()} /></div>
  <Section title="Join tokens"><JoinTokens list={tokens} /></Section>
  <AsCommand
    command="muster hosts add" call={curl(window.location.origin, `${api.base}/join-tokens`)}
    more={[{ name: 'tokens', text: 'muster hosts tokens list' }, { name: 'revoke', text: 'muster hosts tokens revoke NUMBER' }]} />
</div>

<style>
  .page { grid-template-columns: minmax(0, 900px); gap: var(--u6); }
</style>

<!-- One set of connection settings: a revision's destinations, the history and its rollouts. -->
<script lang="ts">
  import ActButton from '../components/ActButton.svelte';
  import Age from '../components/Age.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import ConfirmDialog from '../components/ConfirmDialog.svelte';
  import ConnectionEditor from '../components/ConnectionEditor.svelte';
  import Fault from '../components/Fault.svelte';
  import KeyValues, { type Fact } from '../components/KeyValues.svelte';
  import Menu from '../components/Menu.svelte';
  import NotFound from '../components/NotFound.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import RolloutList from '../components/RolloutList.svelte';
  import Section from '../components/Section.svelte';
  import { api } from '../lib/api';
  import { configs } from '../lib/configs';
  import { destinationForm, FIELDS, TITLES } from '../lib/connection-form';
  import { connectionPath, connections, destinationsOf, KINDS, type ConnectionProfile, type Destination } from '../lib/connections';
  import { configHref, router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl, shellQuote } from '../lib/shell';
  import { oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  const { name, number = null }: { name: string; number?: number | null } = $props();
  const config = $derived(`connection/${name}`);
  const watched = new Watched(() => Promise.all([connections.get(name, number), configs.history(config)]));
  $effect(() => watched.follow('configs', 'assignments'));
  const profile = $derived(watched.error?.status === 404 ? undefined : watched.value?.[0]);
  const history = $derived(watched.value?.[1].items ?? []);
  const latest = $derived(history[0]?.number ?? 0);
  const why = $derived(session.whyNot('operator'));
  let asking = $state.raw<{ verb: 'edit' | 'delete'; seen: ConnectionProfile } | null>(null);
  const onclose = (): void => void (asking = null);

  function facts(destination: Destination): Fact[] {
    const { values } = destinationForm('', destination);
    const shown = FIELDS.filter(({ path }) => values[path]);
    return shown.map(({ path, label, type }) => ({ name: path === 'this_server' ? 'Sent to this server' : label, value: type === 'pem' ? 'configured' : (values[path] ?? '').replaceAll('\n', ', '), code: true }));
  }

  const saved = () => (number ? router.go(connectionPath(name)) : watched.now());
</script>

<svelte:head><title>{name} · Muster</title></svelte:head>

<div class="page">
  {#if watched.error?.status === 404}
    <NotFound what="Connection “{oneLine(name)}”" back={['/connections', 'connection settings']} />
  {:else}
    <PageTitle title={oneLine(name)} summary={profile && `${KINDS[profile.kind]}, revision ${profile.revision}${profile.revision === latest ? ' (latest)' : ''}.`} crumbs={[['/connections', 'Connection settings']]}>
      {#if profile}
        <ActButton look="primary" {why} onclick={() => (asking = { verb: 'edit', seen: profile })}>Edit</ActButton>
        {#if !why}
          <a class="button" href="/new-assignment?config={config}&revision={profile.revision}">Assign to agents</a>
          <Menu><ActButton look="danger" why={profile.assignments > 0 ? 'Delete its rollouts first.' : null} onclick={() => (asking = { verb: 'delete', seen: profile })}>Delete</ActButton></Menu>
        {/if}
      {/if}
    </PageTitle>
    <Fault what="Could not load the connection settings" error={watched.error} />
    {#if profile}
      <div class="two">
        <div>
          {#each destinationsOf(profile.settings) as [key, destination] (key)}
            <Section title={(profile.kind !== 'other' && TITLES[key]) || oneLine(key)}><KeyValues facts={facts(destination)} /></Section>
          {/each}
        </div>
        <div class="rail">
          <Section title="Rollouts"><RolloutList {config} {latest} label="revision {latest}" /></Section>
          <Section title="History">
            {#each history as revision (revision.number)}
              <p class="small"><a href={configHref(config, revision.number)}>Revision {revision.number}</a> <Age time={revision.created_at} /> by {oneLine(revision.author)}</p>
            {/each}
          </Section>
        </div>
      </div>
      <AsCommand command="muster connections show {shellQuote(name)}" call={curl(window.location.origin, api.base + connectionPath(name))} />
    {/if}
  {/if}
</div>

{#if asking?.verb === 'edit'}<ConnectionEditor existing={asking.seen} ondone={saved} {onclose} />
{:else if asking}
  {@const { seen } = asking}
  <ConfirmDialog title="Delete {name}?" action="Delete" danger typed={name} act={() => connections.remove(seen).then(() => router.go('/connections'))} {onclose}>
    <p>All its revisions are deleted. This cannot be undone.</p>
  </ConfirmDialog>
{/if}

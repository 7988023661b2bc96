<!-- One package: its versions, their files and its rollouts. -->
<script lang="ts">
  import ActButton from '../components/ActButton.svelte';
  import Age from '../components/Age.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import ConfirmButton from '../components/ConfirmButton.svelte';
  import ConfirmDialog from '../components/ConfirmDialog.svelte';
  import Fingerprint from '../components/Fingerprint.svelte';
  import Fault from '../components/Fault.svelte';
  import Menu from '../components/Menu.svelte';
  import NotFound from '../components/NotFound.svelte';
  import PackageUpload from '../components/PackageUpload.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import RolloutList from '../components/RolloutList.svelte';
  import Section from '../components/Section.svelte';
  import Table from '../components/Table.svelte';
  import { api } from '../lib/api';
  import { packagePath, packages, type PackageVersion } from '../lib/packages';
  import { router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl, shellQuote } from '../lib/shell';
  import { bytes, count, oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  const { name }: { name: string } = $props();
  const COLUMNS = [
    { id: 'version', head: 'Version', least: 90 },
    { id: 'files', head: 'Files', least: 300, fold: 1, label: '' },
    { id: 'uploaded', head: 'Uploaded', least: 100, fold: 2 },
    { id: 'buttons', head: 'Actions', least: 80 },
  ];
  const watched = new Watched(() => packages.get(name));
  $effect(() => watched.follow('configs', 'assignments'));
  const item = $derived(watched.error?.status === 404 ? null : watched.value);
  const latest = $derived(item?.versions[0]);
  const why = $derived(session.whyNot('operator'));
  let dialog = $state<'upload' | 'delete' | null>(null);
  const onclose = (): void => void (dialog = null);
  const refresh = (): void => watched.soon();
</script>

{#snippet cell(id: string, { version, files, created_at, author }: PackageVersion)}
  {#if id === 'version'}{oneLine(version)}
  {:else if id === 'files'}
    {#each files as file (file.platform)}
      <p>{file.platform} <span class="muted">{bytes(file.size)}, {file.signed ? 'signed' : 'unsigned'}</span></p>
      <Fingerprint name="SHA-256" text={file.sha256} />
    {/each}
  {:else if id === 'uploaded'}<Age time={created_at} /><span class="detail">by {oneLine(author)}</span>
  {:else if !why && item?.versions.length !== 1}
    <ConfirmButton
      label="Delete" look="plain danger" name="Delete version {version}" title="Delete version {version}?" action="Delete" danger
      act={() => packages.removeVersion(name, version).then(refresh)}>
      <p>Its files are deleted from the server, so you can no longer roll back to it.</p>
    </ConfirmButton>
  {/if}
{/snippet}

<svelte:head><title>{name} · Muster</title></svelte:head>

<div class="page">
  {#if watched.error?.status === 404}
    <NotFound what="Package “{oneLine(name)}”" back={['/packages', 'packages']} />
  {:else}
    <PageTitle title={oneLine(name)} summary={item && `${item.type === 'addon' ? 'Add-on' : 'Top-level'} package with ${count(item.versions.length, 'version')}.`} crumbs={[['/packages', 'Packages']]}>
      {#if item}
        <ActButton look="primary" {why} onclick={() => (dialog = 'upload')}>Upload version</ActButton>
        {#if !why}
          <a class="button" href="/new-assignment?config=package/{name}">Assign to agents</a>
          <Menu><ActButton look="danger" why={item.assignments > 0 ? 'Delete its rollouts first.' : null} onclick={() => (dialog = 'delete')}>Delete package</ActButton></Menu>
        {/if}
      {/if}
    </PageTitle>
    <Fault what="Could not load the package" error={watched.error} />
    {#if item}
      <div class="two">
        <div><Section title="Versions"><Table caption="Package versions" columns={COLUMNS} rows={item.versions} key={(row) => row.version} {cell} /></Section></div>
        <div class="rail"><Section title="Rollouts"><RolloutList config="package/{name}" latest={latest?.revision ?? 0} label="version {latest?.version}" /></Section></div>
      </div>
      <AsCommand command="muster packages show {shellQuote(name)}" call={curl(window.location.origin, api.base + packagePath(name))} />
    {/if}
  {/if}
</div>

{#if dialog === 'upload'}<PackageUpload existing={item ?? undefined} ondone={refresh} {onclose} />
{:else if dialog === 'delete'}
  <ConfirmDialog title="Delete {name}?" action="Delete" danger typed={name} act={() => packages.remove(name).then(() => router.go('/packages'))} {onclose}>
    <p>All its versions are deleted from the server. This cannot be undone.</p>
  </ConfirmDialog>
{/if}

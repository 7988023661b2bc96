<!-- The images in the built-in registry, with deletion and garbage collection. -->
<script lang="ts">
  import ActButton from '../components/ActButton.svelte';
  import Age from '../components/Age.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import CodeView from '../components/CodeView.svelte';
  import ConfirmButton from '../components/ConfirmButton.svelte';
  import ConfirmDialog from '../components/ConfirmDialog.svelte';
  import Fault from '../components/Fault.svelte';
  import Fingerprint from '../components/Fingerprint.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import Section from '../components/Section.svelte';
  import Table from '../components/Table.svelte';
  import { Answer } from '../lib/answer.svelte';
  import { api } from '../lib/api';
  import type { Schema } from '../lib/openapi';
  import { inScope, scope } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl, shellQuote } from '../lib/shell';
  import { bytes, count, oneLine, shortDigests } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  type Image = Schema['Image'];
  const COLUMNS = [
    { id: 'image', head: 'Image', least: 170 }, { id: 'digest', head: 'Digest', least: 170, fold: 4, label: '' }, { id: 'size', head: 'Size', least: 80, fold: 2, number: true },
    { id: 'releases', head: 'Used by', least: 130, fold: 1 }, { id: 'pushed', head: 'Pushed', least: 150, fold: 3 }, { id: 'controls', head: 'Actions', least: 70 },
  ];
  const watched = new Watched(() => api.get<Schema['ImageList']>('/images'), { repeatMs: 10_000 });
  $effect(() => watched.follow('projects'));
  const list = $derived(watched.value);
  const images = $derived((list?.items ?? []).filter((image) => inScope({ project: image.repository.split('/')[0] ?? '' })));
  let pruning = $state(false);
  let hours = $state<number | null>(24);
  let releases = $state<number | null>(null);
  const reference = (image: Image): string => `${image.repository}@${image.digest}`;
  const remove = (image: Image) => api.write('DELETE', `/images?${new URLSearchParams({ reference: reference(image) })}`).finally(() => watched.soon());
  const limits = $derived({ older_than_seconds: Math.round((hours ?? 24) * 3600), keep_releases: releases });
  const prune = async (body: typeof limits, dry_run: boolean) => (await api.write<Schema['PrunedImages']>('POST', '/images/prune', { ...body, dry_run })).value;
  const plan = new Answer(() => (pruning ? limits : null), (body) => prune(body, true));
</script>

{#snippet cell(id: string, image: Image)}
  {#if id === 'image'}{image.repository}<span class="detail mono">{oneLine(image.tags.join(', ')) || 'untagged'}</span>
  {:else if id === 'digest'}<Fingerprint name="Image reference" text="{list?.address}/{reference(image)}" />
  {:else if id === 'size'}{bytes(image.size_bytes)}
  {:else if id === 'releases'}{oneLine(image.releases.join(', ')) || '–'}
  {:else if id === 'pushed'}<Age time={image.pushed_at} /> <span class="muted">by {oneLine(image.pushed_by, 60)}</span>
  {:else}
    {#if image.releases.length > 0}<span class="muted">in use</span>{/if}
    <ConfirmButton
      label="Delete" look="plain danger" name="Delete {reference(image)}" offered={image.releases.length === 0 && !session.whyNot('operator')}
      title="Delete this image?" action="Delete image" danger command="muster images rm {shellQuote(reference(image))}" item={image} act={remove}>
      <p><span class="mono">{shortDigests(reference(image))}</span> and its tags can no longer be pulled.</p>
    </ConfirmButton>
  {/if}
{/snippet}

<svelte:head><title>Images · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="Images" summary={list && `${count(images.length, 'image')} in the built-in registry${scope() ? '' : `, ${bytes(list.size_bytes)} on disk`}.`}>
    {#if list}<ActButton why={session.whyNot('admin')} onclick={() => (pruning = true)}>Prune unused images{scope() ? ' of all projects' : ''}</ActButton>{/if}
  </PageTitle>
  <Fault what="Could not load images" error={watched.error} />
  {#if list}
    <Table caption="Images" columns={COLUMNS} rows={images} key={reference} {cell} has={(id, image) => id !== 'releases' || image.releases.length > 0} none="No images yet" />
    <Section title="Push an image" aside="log in with an operator's API token">
      <CodeView name="push commands" numbers={false} text={`echo "$MUSTER_TOKEN" | docker login ${shellQuote(list.address)} --username token --password-stdin\ndocker push ${shellQuote(`${list.address}/PROJECT/NAME:TAG`)}`} />
    </Section>
  {/if}
  <AsCommand command="muster images list" call={curl(window.location.origin, `${api.base}/images`)} />
</div>

{#if pruning}
  <ConfirmDialog title="Prune unused images?" action="Prune" danger command="muster images prune --older-than {hours ?? 24}h{releases === null ? '' : ` --keep-releases ${releases}`}" planning={plan} act={() => prune(limits, false).finally(() => watched.soon())} onclose={() => (pruning = false)}>
    <p>Images that run and tags that users pushed are always kept. A short time can fail a push in progress.</p>
    <label>Keep anything newer than (hours) <input class="field" type="number" min="0" required bind:value={hours} /></label>
    <label>Releases to keep per service, for rollbacks <input class="field" type="number" min="0" placeholder="all" bind:value={releases} /></label>
    {#if plan.value}<p>This deletes {count(plan.value.manifests.length, 'manifest')} and frees {bytes(plan.value.freed_bytes)}.</p>{/if}
    <Fault what="Could not load the plan" error={plan.error} />
  </ConfirmDialog>
{/if}

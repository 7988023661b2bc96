<!-- Whether the image tags of a project have moved, and the deployment of those that have. -->
<script lang="ts">
  import { imageUpdates, type ImageUpdate } from '../lib/image-updates';
  import { deploymentHref, router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { Submission } from '../lib/submission.svelte';
  import { count, oneLine, shortDigests } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import ActButton from './ActButton.svelte';
  import Age from './Age.svelte';
  import Fault from './Fault.svelte';
  import Fingerprint from './Fingerprint.svelte';
  import PlanDialog from './PlanDialog.svelte';
  import Prose from './Prose.svelte';
  import StatusMark from './StatusMark.svelte';
  import Table from './Table.svelte';

  const { project, deploying }: { project: string; deploying: boolean } = $props();
  const COLUMNS = [
    { id: 'service', head: 'Service', least: 90 }, { id: 'state', head: 'State', least: 220 }, { id: 'image', head: 'Image', least: 220, fold: 1, label: '', class: 'mono' },
    { id: 'checked', head: 'Checked', least: 100, fold: 2 }, { id: 'policy', head: 'Policy', least: 150, fold: 3 },
  ];
  const POLICIES: Record<ImageUpdate['action'], string> = { off: 'manual', notify: 'notify', deploy: 'deploy automatically' };
  const watched = new Watched(() => imageUpdates.list(project));
  $effect(() => watched.follow(['projects', project]));
  const outdated = $derived(watched.value?.filter(({ available }) => available) ?? []);
  const why = $derived(session.whyNot('operator') ?? (deploying ? 'Wait for the deployment to finish.' : null));
  const checking = new Submission();
  let chosen = $state.raw<ImageUpdate[]>([]);
  const target = $derived(chosen.length === 1 ? `${project}/${chosen[0]?.service}` : project);

  const check = () => checking.run(() => imageUpdates.check(project).finally(() => watched.now()));

  async function update(): Promise<void> {
    const { value } = await imageUpdates.deploy(project, chosen);
    if (value) router.go(deploymentHref(value.id));
  }
</script>

{#snippet cell(column: string, row: ImageUpdate)}
  {#if column === 'service'}{row.service}
  {:else if column === 'state'}
    <span class="actions">
      <StatusMark kind="image" word={row.state} />
      {#if row.available && !why}<button type="button" class="button plain" aria-label="Update {row.service}" onclick={() => (chosen = [row])}>Update</button>{/if}
    </span>
    {#if row.error}<span class="detail"><bdi><Prose text={oneLine(shortDigests(row.error), 1000)} /></bdi></span>{/if}
  {:else if column === 'image'}{oneLine(shortDigests(row.image))}
  {:else if column === 'checked'}<Age time={row.checked_at} none="–" />
  {:else}{POLICIES[row.action]}{/if}
{/snippet}

<Fault what="Could not load image updates" error={watched.error} />
<Fault what="Could not check the images" error={checking.error} />
{#if watched.value}
  <Table caption="Image tags of {project}" columns={COLUMNS} rows={watched.value} key={(row) => row.service} {cell} has={(column, row) => column !== 'checked' || row.checked_at !== null} none="No running services" />
  <div class="fields">
    <ActButton {why} busy={checking.busy} onclick={check}>{checking.busy ? 'Checking…' : 'Check for updates'}</ActButton>
    {#if outdated.length > 1 && !why}<ActButton onclick={() => (chosen = outdated)}>Update {count(outdated.length, 'service')}</ActButton>{/if}
  </div>
{/if}

{#if chosen.length > 0}
  <PlanDialog request={imageUpdates.plan(project, chosen)} title="Update {target}?" action="Update {count(chosen.length, 'service')}" command="muster images update {shellQuote(target)}" act={update} onclose={() => (chosen = [])}>
    {#each chosen as { service, image, running, available } (service)}
      <div>
        <p>The replicas of {service} are replaced with the image that <code>{oneLine(image)}</code> has moved to.</p>
        <Fingerprint name="Running digest" text={running ?? ''} />
        <Fingerprint name="New digest" text={available ?? ''} />
      </div>
    {/each}
  </PlanDialog>
{/if}

<style>
  /* Registry errors contain long URLs. */
  .detail { max-width: 60ch; overflow-wrap: anywhere; }
</style>

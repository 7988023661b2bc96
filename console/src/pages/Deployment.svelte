<!-- One deployment, live: how far it is with each service, why it failed or went back, and the way to stop it. -->
<script lang="ts">
  import ActButton from '../components/ActButton.svelte';
  import Age from '../components/Age.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import CanaryStages from '../components/CanaryStages.svelte';
  import DeploymentDiff from '../components/DeploymentDiff.svelte';
  import DeploymentFailure from '../components/DeploymentFailure.svelte';
  import PlanDialog from '../components/PlanDialog.svelte';
  import DeployedTable from '../components/DeployedTable.svelte';
  import Fault from '../components/Fault.svelte';
  import KeyValues, { type Fact } from '../components/KeyValues.svelte';
  import NotFound from '../components/NotFound.svelte';
  import Notice from '../components/Notice.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import Prose from '../components/Prose.svelte';
  import RollbackDialog from '../components/RollbackDialog.svelte';
  import Section from '../components/Section.svelte';
  import { planOf } from '../lib/plans';
  import { api } from '../lib/api';
  import { deploymentHref, projectHref, router } from '../lib/router.svelte';
  import { deploymentSentence, isOver, isRemoval, tookWords } from '../lib/service-words';
  import { deploymentPath, services } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { curl, shellQuote } from '../lib/shell';
  import { markOf } from '../lib/states';
  import { count, number, oneLine, visible } from '../lib/text';
  import { absolute } from '../lib/time';
  import { Watched } from '../lib/watched.svelte';

  const { id }: { id: string } = $props();
  const watched = new Watched(async () => {
    const deployment = await services.deployment(id);
    const project = isOver(deployment) ? (await services.projects()).find(({ name }) => name === deployment.project) : undefined;
    const history = project ? (await services.deployments({ project: project.name, limit: '20' })).items : [];
    const isInEffect = history.find(({ state }) => state !== 'rolled back')?.id === id;
    const canRollBack = project && !project.deployment && (isInEffect ? history.at(-1)?.id !== id : deployment.state === 'done');
    return { deployment, isLatest: history[0]?.id === id, rollback: canRollBack ? { project: deployment.project, to: isInEffect ? null : id } : null };
  });
  $effect(() => watched.follow('projects'));
  let asking = $state(false);
  let undoing = $state(false);
  let rollingBack = $state.raw<{ project: string; to: string | null } | null>(null);
  const one = $derived(watched.value?.deployment ?? null);
  const rollback = $derived(watched.value?.rollback);
  const crumbs = $derived<[string, string][]>(one ? [['/services', 'Projects'], [projectHref(one.project), one.project], [`/deployments?project=${encodeURIComponent(one.project)}`, 'Deployments']] : [['/services', 'Projects']]);
  const took = $derived(one && tookWords(one));
  const backups = $derived(one?.backups ?? []);
  const canUndo = $derived(one && isOver(one) && backups.some((backup) => backup.taken_at));
  const facts = $derived<Fact[]>(one ? [
    { name: 'Project', value: of },
    { name: 'Message', value: one.message || 'none' },
    { name: 'Started', value: started },
    ...(took ? [{ name: 'Duration', value: tookLong }] : []),
    ...(one.undoes ? [{ name: 'Undoes', value: undone }] : []),
  ] : []);

  async function abort(): Promise<void> {
    await services.abort(id).finally(() => watched.soon());
  }

  async function undo(): Promise<void> {
    router.go(deploymentHref((await services.undo(id)).value.id));
  }
</script>

{#snippet of()}{#if one}<a href={projectHref(one.project)}>{one.project}</a>{/if}{/snippet}
{#snippet watch()}{#if one?.watched_until}<p>Its new releases are watched for failures; the watch ends <Age time={one.watched_until} />.</p>{/if}{/snippet}
{#snippet started()}{#if one}<Age time={one.created_at} full /> by {oneLine(one.created_by, 60)}{/if}{/snippet}
{#snippet undone()}{#if one?.undoes}<a href={deploymentHref(one.undoes)}>Deployment {one.undoes}</a>{/if}{/snippet}
{#snippet tookLong()}{#if one}<span title="until {absolute(one.finished_at ?? '')}">{took}</span>{/if}{/snippet}

<svelte:head><title>Deployment {id} · Muster</title></svelte:head>

<div class="page">
  {#if watched.error?.status === 404 || watched.error?.status === 400}
    <NotFound what="Deployment {oneLine(id, 40)}" back={['/deployments', 'deployments']}>Its project may have been removed.</NotFound>
  {:else}
    <PageTitle title="Deployment {id}" summary={one && deploymentSentence(one)} tone={one && (one.state === 'done' && isRemoval(one) ? 'idle' : markOf('deployment', one.state).tone)} {crumbs} facts={watch}>
      {#if rollback}<ActButton why={session.whyNot('operator')} onclick={() => (rollingBack = rollback)}>{rollback.to ? 'Roll back to this deployment' : 'Roll back'}</ActButton>{/if}
      {#if one?.state === 'running'}<ActButton look="danger" why={session.whyNot('operator')} onclick={() => (asking = true)}>Abort</ActButton>
      {:else if canUndo}<ActButton look="danger" why={session.whyNot('operator')} onclick={() => (undoing = true)}>Undo code and data</ActButton>{/if}
    </PageTitle>
    <Fault what="Could not load data" error={watched.error}><button type="button" class="button" onclick={() => watched.soon()}>Try again</button></Fault>
    {#if one}
      <DeploymentFailure deployment={one} isLatest={watched.value?.isLatest ?? false} />
      <CanaryStages {id} running={one.state === 'running'} />
      <div class="two">
        <div>
          <DeploymentDiff deployment={one} />
          <Section title="Services" aside={number(one.services.length)}><DeployedTable deployment={one} /></Section>
          {#if backups.length > 0}
            <Section title="Backups before it" aside={number(backups.length)}>
              {#each backups as backup (backup.volume)}
                {#if backup.error}
                  <Notice tone="warn" title="Volume {backup.volume} was not backed up, so an undo cannot return its data."><bdi><Prose text={visible(backup.error)} /></bdi></Notice>
                {:else}
                  <p>Volume {backup.volume} of {backup.service}: {#if backup.taken_at}<code>{backup.id}</code>, <Age time={backup.taken_at} full />{:else if isOver(one)}not taken{:else}in progress{/if}</p>
                {/if}
              {/each}
            </Section>
          {/if}
        </div>
        <div class="rail"><Section title="Details"><KeyValues {facts} /></Section></div>
      </div>
      <AsCommand
        command="muster deployments show {shellQuote(id)}{isOver(one) ? '' : ' --wait'}" call={curl(window.location.origin, `${api.base}${deploymentPath(id)}`)}
        more={one.state === 'running' ? [{ name: 'abort', text: `muster deployments abort ${shellQuote(id)}` }] : []} />
    {:else if !watched.error}<p class="muted" role="status">Loading deployment</p>{/if}
  {/if}
</div>

{#if rollingBack}<RollbackDialog {...rollingBack} onclose={() => (rollingBack = null)} />{/if}

{#if undoing && one}
  <PlanDialog request={planOf(`${deploymentPath(id)}/undo`)} title="Undo deployment {one.id}?" action="Undo code and data" danger command="muster deployments undo {shellQuote(id)}" act={undo} onclose={() => (undoing = false)} />
{/if}

{#if asking && one}
  <PlanDialog request={planOf(`/deployments/${encodeURIComponent(id)}/abort`)} title="Abort deployment {one.id}?" action="Abort and roll back {count(one.services.length, 'service')}" danger command="muster deployments abort {shellQuote(id)}" act={abort} onclose={() => (asking = false)} />
{/if}

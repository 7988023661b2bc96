<!-- An agent and its configuration: where it stands and why, what it was offered against what it runs, where it drifted,
     and what can be done: pin it, let it go, take over what it runs. -->
<script lang="ts">
  import { Answer } from '../lib/answer.svelte';
  import { api, type AgentDetail, type Version } from '../lib/api';
  import { assignments } from '../lib/assignments';
  import { isCollectorExtension } from '../lib/capabilities';
  import { configs, type ConfigSummary, type Diff, type RevisionSummary } from '../lib/configs';
  import { fleet } from '../lib/fleet.svelte';
  import { assignmentHref, configHref, router } from '../lib/router.svelte';
  import { agentName } from '../lib/sentence';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { guides, placeOf } from '../lib/snippets';
  import { can, configWord, markOf } from '../lib/states';
  import { Submission } from '../lib/submission.svelte';
  import { oneLine, visible } from '../lib/text';
  import ActButton from './ActButton.svelte';
  import CodeView from './CodeView.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import PlanDialog from './PlanDialog.svelte';
  import DiffView from './DiffView.svelte';
  import Fault from './Fault.svelte';
  import Impact from './Impact.svelte';
  import Notice from './Notice.svelte';
  import Prose from './Prose.svelte';
  import StatusMark from './StatusMark.svelte';
  import Table from './Table.svelte';

  const { agent, ondone }: { agent: AgentDetail; ondone: () => void } = $props();
  let asking = $state<'pin' | 'unpin' | 'import' | null>(null);
  let names = $state.raw<ConfigSummary[]>([]);
  let revisions = $state.raw<RevisionSummary[]>([]);
  let pin = $state({ config: '', revision: 0 });
  let version: Version;
  let name = $state('');
  let diff = $state.raw<Diff | null>(null);
  const comparing = new Submission();
  const opening = new Submission();

  const DRIFT = [{ id: 'path', head: 'Drifted path', least: 220 }, { id: 'offered', head: 'Offered', least: 140, fold: 2 }, { id: 'runs', head: 'Effective', least: 120, fold: 1 }];
  const standing = $derived(agent.config ?? null);
  const called = $derived(oneLine(agent.name ?? agent.instance_uid, 40));
  const word = $derived(configWord(agent));
  const role = $derived(session.whyNot('operator'));
  const extension = $derived(isCollectorExtension(agent));
  const supervisor = $derived(guides(placeOf(fleet.overview, window.location)).find((guide) => guide.id === 'supervisor'));
  const whyNot = $derived(can(agent, 'AcceptsRemoteConfig') ? null : (standing?.reason ?? 'This agent does not accept remote configuration.'));
  const pinned = $derived(standing?.override ?? false);
  const texts = $derived((agent.effective_config?.files ?? []).filter((file) => file.encoding === 'utf8'));
  const sentence = $derived.by(() => {
    const what = standing?.config && standing.revision ? `${standing.config} revision ${standing.revision}` : null;
    if (word === 'unmanaged') return 'No configuration assigned.';
    // Its reason stands below.
    if (word === 'not configurable') return '';
    return `${what ?? 'Configuration'}: ${markOf('config', word).means}.`;
  });

  /** Both sides under one name, where each has a single file: many agents report theirs without one. */
  async function compare(): Promise<void> {
    const offered = agent.offered?.files ?? [];
    const same = offered.length === 1 && texts.length === 1;
    diff = await configs.diffFiles(
      offered.map((file) => ({ name: same ? 'configuration.yaml' : file.name, body: file.body })),
      texts.map((file) => ({ name: same ? 'configuration.yaml' : file.name, body: file.body })),
    );
  }

  async function ask(): Promise<void> {
    version = agent.etag;
    names = (await configs.list('', '')).items;
    await choose(standing?.config ?? names[0]?.name ?? '', standing?.revision ?? null);
    asking = 'pin';
  }

  function askUnpin(): void {
    version = agent.etag;
    asking = 'unpin';
  }

  async function choose(config: string, revision: number | null = null): Promise<void> {
    revisions = config ? (await configs.history(config)).items : [];
    pin = { config, revision: revision ?? revisions[0]?.number ?? 0 };
  }

  const preview = new Answer(() => (asking === 'pin' && pin.revision ? pin : null), ({ config, revision }) => assignments.previewPin(agent.instance_uid, config, revision));

  const path = $derived(`/agents/${encodeURIComponent(agent.instance_uid)}/config`);
  const setPin = () => api.write('PUT', path, { config: pin.config, revision: pin.revision }, version).finally(ondone);
  const unpin = () => api.remove(path, { etag: version }).finally(ondone);
  async function take(): Promise<void> {
    const { value } = await configs.importFrom(agent.instance_uid, name.trim());
    router.go(configHref(value.name));
  }
</script>

{#snippet drift(id: string, one: NonNullable<AgentDetail['drift']>[number])}
  <span class="mono"><bdi>{visible((id === 'path' ? one.path : id === 'offered' ? one.offered : one.effective) || 'nothing')}</bdi></span>
{/snippet}

<div class="config">
  <p><StatusMark kind="config" {word} /> <span>{sentence}</span></p>
  {#if standing?.reason && word === 'failed'}<Notice tone="bad" title="The agent failed to apply the configuration."><bdi><Prose text={visible(standing.reason)} /></bdi></Notice>
  {:else if standing?.reason && whyNot === null && !agent.drift?.length}<p class="muted"><bdi><Prose text={visible(standing.reason)} /></bdi></p>{/if}
  {#if standing && whyNot === null && (standing.config || standing.assignment)}
    <p class="muted">
      {#if standing.config}Source: {#if pinned}an override, pinned to <a href={configHref(standing.config, standing.revision)}>{standing.config} revision {standing.revision}</a>.
      {:else if standing.assignment}<a href={assignmentHref(standing.assignment)}>rollout {standing.assignment}</a>, <a href={configHref(standing.config, standing.revision)}>{standing.config} revision {standing.revision}</a>.{/if}
      {:else if standing.assignment}{standing.reason ? 'See' : 'Waiting for its batch in'} <a href={assignmentHref(standing.assignment)}>rollout {standing.assignment}</a>.{/if}
    </p>
  {/if}
  {#if whyNot}
    <Notice tone="info" title="This agent is read-only.">
      <bdi><Prose text={visible(whyNot)} /></bdi>
      {#if extension && supervisor}
        <details><summary>How to run it under the supervisor</summary>
          {#each supervisor.steps as step (step.name)}<p>{step.says}</p><CodeView text={step.text} name={step.name} numbers={false} />{/each}
          <p><a href="/connect">Get a token and setup instructions</a></p>
        </details>
      {/if}
    </Notice>
  {/if}

  {#if agent.drift && agent.drift.length > 0}
    <Table caption="Drifted path" columns={DRIFT} rows={agent.drift} key={(one) => one.path} cell={drift} />
  {/if}

  {#if agent.offered && texts.length > 0}
    <details ontoggle={(event) => event.currentTarget.open && void comparing.run(compare)}>
      <summary>Diff of offered and effective config</summary>
      {#if comparing.error}<p class="muted">Could not load the diff.</p>
      {:else if diff}<DiffView {diff} none="The effective config matches the offered config." />
        <p class="muted small">Removed lines are only in the offered config; added lines are only in the effective config. Secrets are masked in both. Settings that the agent adds do not count as drift.</p>
      {:else}<p class="muted">Comparing</p>{/if}
    </details>
  {/if}

  <Fault what="Could not load the configurations" error={opening.error} />
  <div class="actions">
    {#if pinned}<ActButton why={role} onclick={askUnpin}>Unpin</ActButton>
    {:else}<ActButton why={role ?? (whyNot ? 'Remote configuration is not supported; see above.' : null)} onclick={() => opening.run(ask)}>Pin to a revision</ActButton>{/if}
    {#if role === null}<ActButton look="plain" why={texts.length > 0 ? null : 'The agent reports no effective config to import.'} onclick={() => ((name = ''), (asking = 'import'))}>Import effective config</ActButton>{/if}
  </div>
</div>

{#if asking === 'pin'}
  <ConfirmDialog planning={preview} title="Pin {agentName(agent)} to a revision" action="Pin {called} to {pin.config} revision {pin.revision}" command="muster agents override {shellQuote(agent.instance_uid)} {shellQuote(pin.config)} --revision {pin.revision}" why={pin.revision ? null : 'No configurations yet'} act={setPin} onclose={() => (asking = null)}>
    {#if preview.value}<Impact impact={preview.value} />{:else if preview.error}<p class="muted">Could not check what this deletes or stops.</p>{/if}
    <label>Configuration <select class="field" value={pin.config} onchange={(event) => void choose(event.currentTarget.value)}>{#each names as one (one.name)}<option value={one.name}>{one.name}</option>{/each}</select></label>
    <label>Revision <select class="field" bind:value={pin.revision}>{#each revisions as one (one.number)}<option value={one.number}>{one.number}: {oneLine(one.message, 50)}</option>{/each}</select></label>
    <p>The revision is offered immediately. Rollouts do not apply until the agent is unpinned.</p>
  </ConfirmDialog>
{:else if asking === 'unpin'}
  <PlanDialog request={{ method: 'GET', path: `/agents/${encodeURIComponent(agent.instance_uid)}/config/unpin-preview` }} title="Unpin {agentName(agent)}?" action="Unpin {called}" command="muster agents unset {shellQuote(agent.instance_uid)}" act={unpin} onclose={() => (asking = null)} />
{:else if asking === 'import'}
  <ConfirmDialog title="Import effective config from {agentName(agent)}" action="Create configuration {name.trim()}" command="muster configs import {shellQuote(name.trim() || 'NAME')} --from-agent {shellQuote(agent.instance_uid)}" why={/^[a-z0-9][a-z0-9._-]{0,62}$/.test(name.trim()) ? null : 'Use 1 to 63 characters: a-z, 0-9, ".", "_" and "-".'} act={take} onclose={() => (asking = null)}>
    <label>Name of the new configuration <input class="field" bind:value={name} autocomplete="off" spellcheck="false" autocapitalize="none" /></label>
    <p>The effective config becomes revision 1. No agents are changed. {agent.effective_config?.files.some((file) => file.redacted) ? 'It contains secrets, which are imported as reported. Replace them with references such as ${env:NAME} before assigning it.' : ''}</p>
  </ConfirmDialog>
{/if}

<style>
  .config { display: grid; gap: var(--u2); font-size: var(--size); grid-template-columns: minmax(0, 1fr); }
  .config > p:first-child { display: flex; flex-wrap: wrap; gap: 0 var(--u3); }
  details { min-width: 0; }
</style>

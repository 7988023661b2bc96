<!-- The secrets that configurations and connection settings can reference. Values are never shown. -->
<script lang="ts">
  import ActButton from '../components/ActButton.svelte';
  import Age from '../components/Age.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import ConfigSecretDialog from '../components/ConfigSecretDialog.svelte';
  import ConfirmButton from '../components/ConfirmButton.svelte';
  import Fault from '../components/Fault.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import Prose from '../components/Prose.svelte';
  import Table from '../components/Table.svelte';
  import { api } from '../lib/api';
  import { configSecrets, type ConfigSecret } from '../lib/configs';
  import { assignmentHref, router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl, shellQuote } from '../lib/shell';
  import { count, oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  const COLUMNS = [
    { id: 'name', head: 'Reference', least: 220 }, { id: 'used', head: 'Used by', least: 120, fold: 2 }, { id: 'updated', head: 'Updated', least: 200, fold: 3 },
    { id: 'controls', head: 'Actions', least: 170, fold: 1, label: '' },
  ];
  /** What has become of a value that is not yet the secret's own, by the state of its rollout. */
  const OUTCOMES = {
    rolling: 'New value rolling out', paused: 'New value paused', done: 'New value waits for more agents', aborted: 'New value aborted', clearing: 'New value being removed',
    'rolling back': 'New value rolling back', 'rolled back': 'New value rolled back',
  };
  const list = new Watched(configSecrets.list);
  $effect(() => list.follow('configs', 'assignments'));
  const role = $derived(session.whyNot('operator'));
  let editing = $state<string | null>(null);

  // The page of a rollout that has failed links here.
  $effect(() => {
    const asked = new URLSearchParams(router.search).get('replace');
    if (role || !list.value?.some(({ name }) => name === asked)) return;
    editing = asked;
    router.go('/secrets', true);
  });
</script>

{#snippet cell(id: string, secret: ConfigSecret)}
  {@const { name, used_by, staged, version, created_at, created_by } = secret}
  {#if id === 'name'}<code class="mono">{`\${secret:${name}}`}</code>
  {:else if id === 'used'}{used_by.join(', ') || 'nothing yet'}
  {:else if id === 'updated'}<Age time={created_at} /> <span class="muted">by {oneLine(created_by, 60)}, version {version}</span>
    {#if staged}
      <br /><a href={assignmentHref(staged.rollout)}>{staged.is_adopted ? 'Rolled out in stages' : OUTCOMES[staged.state]}</a>
      {#if staged.reason}<bdi class="detail"><Prose text={oneLine(staged.reason, 300)} /></bdi>{/if}
    {/if}
  {:else if !role}
    <button type="button" class="button plain" aria-label="Replace {name}" onclick={() => (editing = name)}>Replace</button>
    <ConfirmButton
      label="Remove" look="plain danger" name="Remove {name}" offered={used_by.length === 0} title="Remove the secret {name}?" action="Remove secret" danger typed={name}
      command="muster configs secrets rm {shellQuote(name)}" item={secret} act={(shown) => configSecrets.remove(shown).finally(() => list.soon())}>
      <p>Older revisions that reference it can no longer be rolled out.</p>
    </ConfirmButton>
  {/if}
{/snippet}

<svelte:head><title>Secrets · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="Secrets" summary={list.value && (list.value.length > 0 ? `${count(list.value.length, 'secret')}.` : 'No secrets yet')}>
    {#if list.value}<ActButton look="primary" why={role} onclick={() => (editing = '')}>Add secret</ActButton>{/if}
  </PageTitle>
  <Fault what="Could not load secrets" error={list.error} />
  {#if list.value}
    {#if list.value.length > 0}<Table caption="Secrets" columns={COLUMNS} rows={list.value} key={(secret) => secret.name} {cell} />{/if}
  {/if}
  <AsCommand command="muster configs secrets list" call={curl(window.location.origin, `${api.base}/config-secrets`)} />
</div>

{#if editing !== null}<ConfigSecretDialog secrets={list.value ?? []} initial={editing} ondone={() => list.now()} onclose={() => (editing = null)} />{/if}

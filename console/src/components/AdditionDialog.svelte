<!-- Adds a database or a volume to a project. Its Git source deploys the addition; any other project is redeployed after a plan. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { addToProject, DATABASES } from '../lib/apps';
  import type { Schema } from '../lib/openapi';
  import type { Project } from '../lib/services';
  import { shellQuote } from '../lib/shell';
  import type { Source } from '../lib/sources';
  import { visible } from '../lib/text';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import DeployDialog from './DeployDialog.svelte';
  import Prose from './Prose.svelte';

  interface Props {
    project: Project;
    /** Null also for a user with a scope, who cannot read sources. */
    source: Source | null;
    kind: 'database' | 'volume';
    ondone: () => void;
    onclose: () => void;
  }
  const { project, source, kind, ondone, onclose }: Props = $props();
  const { name, services: all, origin } = untrack(() => project);
  const title = $derived(`Add a ${kind} to ${name}`);
  const isFromGit = $derived(Boolean(source ?? origin?.commit));
  /** A source adds everything to one service. Naming another would move its domain and its volumes there. */
  const hasService = untrack(() => Boolean(source?.app?.service || source?.app?.domain || source?.app?.databases?.length || source?.volumes?.length));
  /** Two databases cannot share a variable. */
  const offered = Object.entries(DATABASES).filter(([, { variable }]) => !all.some((one) => DATABASES[one.name]?.variable === variable));
  const apps = all.map((one) => one.name).filter((one) => !(one in DATABASES));
  let database = $state(offered[0]?.[0] ?? '');
  let path = $state('');
  let chosen = $state(apps.find((app) => app === 'web' || apps.length === 1) ?? '');
  let added = $state.raw<Schema['Added'] | null>(null);

  const service = $derived(hasService ? null : chosen);
  const receiver = $derived(service || source?.app?.service || 'The app');
  const item = $derived(kind === 'database' ? database : path.trim());
  const command = $derived(item ? `muster projects add ${shellQuote(name)} --${kind} ${shellQuote(item)}${service ? ` --service ${shellQuote(service)}` : ''}` : null);
  const body = $derived({ files: added?.files ?? [], redeploy: {}, message: `Add ${DATABASES[item]?.label ?? item}` });
  const why = $derived.by(() => {
    if (apps.length === 0) return 'The project has no app to add it to.';
    if (kind === 'database' && offered.length === 0) return 'The project already has a database for each connection variable.';
    return service === '' ? 'Choose a service.' : null;
  });

  async function add(): Promise<void> {
    const answer = await addToProject(name, { service, ...(kind === 'database' ? { databases: [item] } : { volumes: [item] }) });
    if (answer.source) ondone();
    else added = answer;
  }
</script>

{#if added}
  <DeployDialog {title} project={name} {body} unchanged={{ why: 'There is nothing to add.' }} {command} {onclose}>
    {#each added.warnings as warning, at (at)}<p><bdi><Prose text={visible(warning)} /></bdi></p>{/each}
  </DeployDialog>
{:else}
  <ConfirmDialog {title} action={isFromGit ? `Add ${kind}` : 'Review the plan'} {why} {command} act={add} onclose={() => added || onclose()}>
    {#if kind === 'database'}
      <label>Database <select class="field" bind:value={database}>{#each offered as [id, { label }] (id)}<option value={id}>{label}</option>{/each}</select></label>
    {:else}
      <label>Directory in the container <input class="field" required pattern="\s*/.+" title="An absolute path" bind:value={path} placeholder="/app/uploads" autocapitalize="none" spellcheck="false" /></label>
    {/if}
    {#if !hasService && apps.length > 1}<label>For the service <select class="field" bind:value={chosen}>{#each apps as app (app)}<option>{app}</option>{/each}</select></label>{/if}
    {#if kind === 'volume'}<p>{receiver} keeps this directory across deployments, with a daily backup. Files that its running containers wrote there are lost.</p>
    {:else if database}<p>{receiver} gets {DATABASES[database]?.variable}, with a generated password. The database is backed up daily.</p>{/if}
    {#if isFromGit}<p>The Git source adds it to every commit. {kind === 'volume' ? 'Starting on an empty volume waits for approval.' : 'It is deployed now.'}</p>{/if}
  </ConfirmDialog>
{/if}

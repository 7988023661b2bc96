<!-- The labels of a host and the paths that containers may see of it: shown, and edited as lines. -->
<script lang="ts">
  import { readLabels } from '../lib/bulk';
  import { setCommand, whyNotChange } from '../lib/host-words';
  import { hosts, type Host, type HostChange } from '../lib/hosts';
  import { session } from '../lib/session.svelte';
  import { oneLine, visible } from '../lib/text';
  import ActButton from './ActButton.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';

  interface Props {
    host: Host;
    etag: string | null;
    what: 'labels' | 'paths';
    /** Reads the host anew: what comes after must know its version. */
    ondone: () => void | Promise<void>;
  }
  const { host, etag, what, ondone }: Props = $props();
  const called = $derived(oneLine(host.name, 40));
  const labels = $derived(Object.entries(host.labels));
  let editing = $state(false);
  let version: string | null = null;
  let text = $state('');
  const read = $derived(readLabels(text));
  const paths = $derived([...new Set(text.split('\n').map((line) => line.trim()).filter(Boolean))]);
  const badPath = $derived(paths.find((path) => !path.startsWith('/') || path.split('/').includes('..')));
  const change = $derived<HostChange>(what === 'labels' ? { labels: read.labels } : { allowed_paths: paths });
  const why = $derived(what === 'labels' ? read.fault : badPath === undefined ? null : `“${badPath}” must be an absolute path without “..”.`);

  function edit(): void {
    text = what === 'labels' ? labels.map(([key, value]) => `${key}=${value}`).join('\n') : host.allowed_paths.join('\n');
    version = etag;
    editing = true;
  }

  const save = () => hosts.change(host.id, change, version).finally(ondone);
</script>

<div class="labels">
  {#if what === 'labels'}
    {#each labels as [key, value] (key)}<a class="label" href="/hosts?q={encodeURIComponent(`${key}=${value}`)}"><bdi>{oneLine(`${key}=${value}`)}</bdi></a>
    {:else}<span class="muted small">No labels.</span>{/each}
    <ActButton look="plain" why={session.whyNot('operator') ?? whyNotChange(host)} onclick={edit}>Edit labels</ActButton>
  {:else}
    {#each host.allowed_paths as path, at (at)}<code class="label"><bdi>{visible(path)}</bdi></code>
    {:else}<span class="muted small">No paths are allowed individually.</span>{/each}
    <ActButton look="plain" why={session.whyNot('admin')} onclick={edit}>Edit paths</ActButton>
  {/if}
</div>

{#if editing}
  <ConfirmDialog title="{what === 'labels' ? 'Labels of' : 'Allowed host paths of'} {called}" action="Save {what} of {called}" {why} command={why === null ? setCommand(host, change) : null} act={save} onclose={() => (editing = false)}>
    <label>{what === 'labels' ? 'One key=value per line' : 'One path per line'} <textarea class="field mono" rows="5" bind:value={text} spellcheck="false"></textarea></label>
    {#if what === 'labels'}<p class="muted">Placement rules (x-muster.placement) match host labels. Changes apply to future deployments; running replicas are not moved.</p>
    {:else}<p class="muted">Services can bind-mount these paths and everything under them. Running containers keep their mounts.</p>{/if}
  </ConfirmDialog>
{/if}

<style>
  .labels { display: flex; flex-wrap: wrap; align-items: center; gap: var(--u1) var(--u2); font-size: var(--size); }
  .label { padding: 0 6px; border: 1px solid var(--line-strong); border-radius: 5px; background: var(--bg); color: var(--text); font-size: var(--size-small); overflow-wrap: anywhere; }
</style>

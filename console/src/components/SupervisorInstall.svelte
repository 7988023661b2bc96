<!-- The command that installs the Muster supervisor. The server makes it, because it holds the install script's hash. -->
<script lang="ts">
  import { api, type CreatedToken } from '../lib/api';
  import type { Schema } from '../lib/openapi';
  import { packageKey } from '../lib/package-key.svelte';
  import { shellQuote } from '../lib/shell';
  import { COLLECTOR, tokenLines } from '../lib/snippets';
  import { absolute } from '../lib/time';
  import { Watched } from '../lib/watched.svelte';
  import CodeView from './CodeView.svelte';
  import Fault from './Fault.svelte';
  import PackageKey from './PackageKey.svelte';

  const { token }: { token: CreatedToken | null } = $props();
  const install = new Watched(() => packageKey.ensure().then(() => api.get<Schema['SupervisorInstall']>('/supervisor/install')));
  void install.now();
  let withCollector = $state(false);
  let source = $state(COLLECTOR);
  let samples = $state(true);
  let upgrades = $state(true);
  const flags = $derived([samples && '--allow-samples', upgrades && packageKey.key && `--package-key ${packageKey.key}`, withCollector && `--collector=${shellQuote(source.trim() || COLLECTOR)}`].filter(Boolean));
</script>

<Fault what="Could not load the install command" error={install.error} />
{#if install.value}
  <p><label><input type="checkbox" bind:checked={withCollector} /> Also install the Collector (otelcol-contrib)</label></p>
  {#if withCollector}<p><label>Release on GitHub, or the URL of its .tar.gz on a mirror <input class="field" bind:value={source} autocomplete="off" /></label></p>{/if}
  <p><label><input type="checkbox" bind:checked={samples} /> Let operators sample its telemetry, to preview changes</label></p>
  <p><label><input type="checkbox" bind:checked={upgrades} /> Allow signed upgrades from the console</label></p>
  {#if upgrades}<PackageKey />{/if}
  <p>Run this as root{#if withCollector}.{:else}&#32;on a machine with <code>otelcol-contrib</code>. For your own build, append <code>--executable PATH</code>.{/if}</p>
  {#if token?.expires_at}<p>It includes your token, which is shown only once and enrols new agents until {absolute(token.expires_at)}.</p>{/if}
  <CodeView text="{token ? `${tokenLines(token.token).trim()} && ` : ''}{[install.value.command, ...flags].join(' ')}" name="install command" numbers={false} />
{/if}

<style>
  p { margin-bottom: var(--u1); }
</style>

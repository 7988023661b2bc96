<!-- The command that installs the Muster supervisor. The server makes it, because it holds the install script's hash. -->
<script lang="ts">
  import { api, type CreatedToken } from '../lib/api';
  import type { Schema } from '../lib/openapi';
  import { shellQuote } from '../lib/shell';
  import { COLLECTOR, tokenLines } from '../lib/snippets';
  import { absolute } from '../lib/time';
  import { Watched } from '../lib/watched.svelte';
  import CodeView from './CodeView.svelte';
  import Fault from './Fault.svelte';

  const { token }: { token: CreatedToken | null } = $props();
  const install = new Watched(() => api.get<Schema['SupervisorInstall']>('/supervisor/install'));
  void install.now();
  let withCollector = $state(false);
  let source = $state(COLLECTOR);
</script>

<Fault what="Could not load the install command" error={install.error} />
{#if install.value}
  <p><label><input type="checkbox" bind:checked={withCollector} /> Also install the Collector (otelcol-contrib)</label></p>
  {#if withCollector}<p><label>Release on GitHub, or the URL of its .tar.gz on a mirror <input class="field" bind:value={source} autocomplete="off" /></label></p>{/if}
  <p>Run this as root{#if withCollector}.{:else}&#32;on a machine with <code>otelcol-contrib</code> or <code>otelcol</code>. For another Collector, append <code>--executable PATH</code>.{/if}</p>
  <p>To upgrade this Collector from Muster later, append <code>--package-key KEY</code> with your minisign public key.</p>
  {#if token?.expires_at}<p>It includes your token, which is shown only once and enrols new agents until {absolute(token.expires_at)}.</p>{/if}
  <CodeView text="{token ? `${tokenLines(token.token).trim()} && ` : ''}{install.value.command}{withCollector ? ` --collector=${shellQuote(source.trim() || COLLECTOR)}` : ''}" name="install command" numbers={false} />
{/if}

<style>
  p { margin-bottom: var(--u1); }
</style>

<!-- The command that installs the Muster supervisor. The server makes it, because it holds the install script's hash. -->
<script lang="ts">
  import { api, type CreatedToken } from '../lib/api';
  import type { Schema } from '../lib/openapi';
  import { tokenLines } from '../lib/snippets';
  import { absolute } from '../lib/time';
  import { Watched } from '../lib/watched.svelte';
  import CodeView from './CodeView.svelte';
  import Fault from './Fault.svelte';

  const { token }: { token: CreatedToken | null } = $props();
  const install = new Watched(() => api.get<Schema['SupervisorInstall']>('/supervisor/install'));
  void install.now();
</script>

<Fault what="Could not load the install command" error={install.error} />
{#if install.value}
  <p>Run this as root on a machine with <code>otelcol-contrib</code> or <code>otelcol</code>. For another Collector, append <code>--executable PATH</code>.</p>
  {#if token?.expires_at}<p>It includes your token, which is shown only once and enrols new agents until {absolute(token.expires_at)}.</p>{/if}
  <CodeView text="{token ? `${tokenLines(token.token).trim()} && ` : ''}{install.value.command}" name="install command" numbers={false} />
{/if}

<style>
  p { margin-bottom: var(--u1); }
</style>

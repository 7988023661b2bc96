<!-- Makes an enrolment token. Its text is shown in this one place until the page is left, and can never be shown again. -->
<script lang="ts">
  import { api, ApiError, type CreatedToken } from '../lib/api';
  import { shellQuote } from '../lib/shell';
  import { tokenLines } from '../lib/snippets';
  import { absolute } from '../lib/time';
  import CodeView from './CodeView.svelte';
  import Fault from './Fault.svelte';

  const HOURS = 24;
  /** The token, kept by the page, so that it stays while tabs are changed. */
  let { made = $bindable(null) }: { made?: CreatedToken | null } = $props();
  let error = $state.raw<ApiError | null>(null);
  let label = $state('my-agents');
  let busy = $state(false);

  async function make(event: SubmitEvent): Promise<void> {
    event.preventDefault();
    busy = true;
    error = null;
    try {
      made = await api.createToken(label.trim(), HOURS * 3600);
    } catch (cause) {
      error = cause instanceof ApiError ? cause : new ApiError(0, 'console error', String(cause));
    }
    busy = false;
  }
</script>

{#if made}
  <p>
    Set the token on the agent. It is shown only once{made.expires_at ? `, and enrols new agents until ${absolute(made.expires_at)}` : ''}; enrolled agents keep access until it is revoked.
  </p>
  <CodeView text={tokenLines(made.token)} name="token" numbers={false} />
{:else}
  <p>Create an enrolment token. It enrols new agents for {HOURS} hours; enrolled agents keep access until it is revoked.</p>
  <form class="fields" onsubmit={make}>
    <label>Label <input class="field" bind:value={label} required maxlength="100" autocomplete="off" spellcheck="false" /></label>
    <button type="submit" class="button" disabled={busy || label.trim() === ''}>Create token</button>
    <span class="muted">or run <code>muster tokens create {shellQuote(label.trim() || 'LABEL')} --expires {HOURS}h</code></span>
  </form>
  <Fault what="Could not create the token" {error} />
{/if}

<style>
  p { margin-bottom: var(--u1); }
</style>

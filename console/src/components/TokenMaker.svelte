<!-- Makes an enrolment token. Its text is shown in this one place until the page is left, and can never be shown again. -->
<script lang="ts">
  import { api, type CreatedToken } from '../lib/api';
  import { readLabels } from '../lib/bulk';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { tokenLines } from '../lib/snippets';
  import { count } from '../lib/text';
  import { absolute } from '../lib/time';
  import CodeView from './CodeView.svelte';
  import Form from './Form.svelte';

  /** The token, kept by the page, so that it stays while tabs are changed. */
  let { made = $bindable(null) }: { made?: CreatedToken | null } = $props();
  let label = $state('my-agents');
  let open = $state(false);
  let hours = $state<number | null>(24);
  let minutes = $state<number | null>(null);
  let lines = $state('');
  const { labels, fault } = $derived(readLabels(lines));
  const flags = $derived([hours && `--expires ${hours}h`, minutes && `--agent-expiry ${minutes}m`, ...Object.entries(labels).map((pair) => `--agent-label ${shellQuote(pair.join('='))}`)].filter(Boolean).join(' '));

  async function make(): Promise<void> {
    made = await api.createToken(label.trim(), hours && hours * 3600, { agent_labels: labels, agent_expiry_seconds: minutes && minutes * 60 });
  }
</script>

{#if made}
  <p>
    Set the token on the agent. It is shown only once{made.expires_at ? `, and enrols new agents until ${absolute(made.expires_at)}` : ''}; enrolled agents keep access until it is revoked.
  </p>
  <CodeView text={tokenLines(made.token)} name="token" numbers={false} />
{:else}
  <p>Create an enrolment token. It enrols new agents {hours ? `for ${count(hours, 'hour')}` : 'indefinitely'}; enrolled agents keep access until it is revoked.</p>
  <Form row name="enrolment token" action="Create token" why={session.whyNot('operator') ?? (label.trim() === '' ? 'Enter a label.' : fault)} act={make} what="Could not create the token">
    <label>Label <input class="field" bind:value={label} required maxlength="100" autocomplete="off" spellcheck="false" /></label>
    {#snippet more()}<span class="muted">or run <code>muster tokens create {shellQuote(label.trim() || 'LABEL')} {flags}</code></span>{/snippet}
    <details bind:open>
      <summary class="muted">Token options</summary>
      {#if open}
        <div class="form">
          <label>Expires in (hours) <input class="field" type="number" min="1" placeholder="never" bind:value={hours} /></label>
          <label>Forget disconnected agents after (minutes) <input class="field" type="number" min="1" placeholder="the server's default" bind:value={minutes} /></label>
          <label>Agent labels, one key=value per line <textarea class="field mono" rows="2" bind:value={lines}></textarea></label>
        </div>
      {/if}
    </details>
  </Form>
{/if}

<style>
  p { margin-bottom: var(--u1); }
  details { flex-basis: 100%; order: 1; }
  summary { width: fit-content; padding: 2px 0; }
</style>

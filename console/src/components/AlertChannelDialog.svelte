<!-- Adds or edits an alert channel. The server never returns a destination, so it is replaced whole or kept. -->
<script lang="ts" module>
  export const CHANNEL_KINDS = { mail: 'Mail', slack: 'Slack', teams: 'Microsoft Teams', discord: 'Discord', ntfy: 'ntfy', pagerduty: 'PagerDuty', webhook: 'Signed webhook' };
</script>

<script lang="ts">
  import { untrack } from 'svelte';
  import { alerts, type AlertChannel } from '../lib/alerts';
  import { wordsOf } from '../lib/text';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import ScopeFields from './ScopeFields.svelte';

  const { channel, eventTypes, onsaved, onclose }: { channel: AlertChannel | null; eventTypes: string[]; onsaved: (secret: string | null) => unknown; onclose: () => void } = $props();
  const EMPTY = { url: '', username: '', secret: '', from: '', to: '', ca_pem: '' };
  const form = $state(untrack(() => ({ name: channel?.name ?? '', kind: channel?.kind ?? 'mail', min_severity: channel?.min_severity ?? 'warning', scope: channel?.scope ?? null, replace: !channel })));
  let typed = $state({ ...EMPTY });
  const events = $state(untrack(() => ({ isChosen: channel?.has_default_events === false, types: channel?.events ?? [] })));

  async function save(): Promise<void> {
    const { name, kind, min_severity, scope, replace } = form;
    const destination = { ...Object.fromEntries(Object.entries(typed).filter(([, value]) => value)), to: wordsOf(typed.to) };
    const route = { min_severity, scope, ...(events.isChosen && kind !== 'pagerduty' && { events: events.types }) };
    const { value } = await (channel ? alerts.changeChannel(channel, { route, ...(replace && { destination }) }) : alerts.addChannel({ name: name.trim(), kind, destination, route }));
    await onsaved(value.secret);
  }
</script>

<ConfirmDialog title={channel ? `Edit ${channel.name}` : 'Add a channel'} action="Save channel" act={save} {onclose}>
  {#if channel}<label><input type="checkbox" bind:checked={form.replace} /> Replace the address and credentials</label>
  {:else}
    <label>Name <input class="field" required maxlength="63" bind:value={form.name} autocomplete="off" autocapitalize="none" /></label>
    <label>Type <select class="field" bind:value={form.kind} onchange={() => (typed = { ...EMPTY })}>{#each Object.entries(CHANNEL_KINDS) as [kind, name] (kind)}<option value={kind}>{name}</option>{/each}</select></label>
  {/if}
  {#if form.replace}
    {#if form.kind === 'mail'}
      <label>SMTP server <input class="field" required bind:value={typed.url} placeholder="smtp://mail.example.net:587" spellcheck="false" /></label>
      <label>Sender <input class="field" required bind:value={typed.from} placeholder="muster@example.net" /></label>
      <label>Recipients <input class="field" required bind:value={typed.to} placeholder="ops@example.net" /></label>
    {:else if form.kind === 'pagerduty'}
      <label>Integration key <input class="field" type="password" required bind:value={typed.secret} autocomplete="new-password" /></label>
      <label>Endpoint <input class="field" type="url" bind:value={typed.url} placeholder="the US region's" /></label>
    {:else}<label>{form.kind === 'ntfy' ? 'Topic' : 'Webhook'} URL <input class="field" type="url" required data-secret bind:value={typed.url} autocomplete="off" /></label>{/if}
    {#if form.kind === 'mail' || form.kind === 'ntfy'}
      <label>User name <input class="field" bind:value={typed.username} placeholder="optional" autocomplete="off" autocapitalize="none" /></label>
      <label>Password{form.kind === 'ntfy' ? ' or access token' : ''} <input class="field" type="password" bind:value={typed.secret} autocomplete="new-password" /></label>
    {/if}
    {#if form.kind === 'mail'}<label>CA certificate of a private server (PEM) <textarea class="field mono" rows="1" bind:value={typed.ca_pem} spellcheck="false"></textarea></label>{/if}
  {/if}
  <label>Severity <select class="field" bind:value={form.min_severity}><option value="warning">Warning and critical</option><option value="critical">Critical only</option></select></label>
  {#if form.kind !== 'pagerduty'}
    <label><input type="checkbox" bind:checked={events.isChosen} /> Choose its events, instead of rollbacks, approval requests and failed backups</label>
    {#if events.isChosen}{#each eventTypes as type (type)}<label><input type="checkbox" value={type} bind:group={events.types} /> {type}</label>{/each}{/if}
  {/if}
  <ScopeFields bind:scope={form.scope} />
</ConfirmDialog>

<!-- Webhooks: creating, testing and removing them, and their recent deliveries. -->
<script lang="ts">
  import { api } from '../lib/api';
  import type { Schema } from '../lib/openapi';
  import { shellQuote } from '../lib/shell';
  import { Submission } from '../lib/submission.svelte';
  import { count, oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import Age from './Age.svelte';
  import ConditionNotes from './ConditionNotes.svelte';
  import ConfirmButton from './ConfirmButton.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Dialog from './Dialog.svelte';
  import Fault from './Fault.svelte';
  import Prose from './Prose.svelte';
  import Secret from './Secret.svelte';
  import StatusMark from './StatusMark.svelte';
  import Table from './Table.svelte';

  type Delivery = Schema['WebhookDelivery'];
  type Webhook = Schema['Webhook'];
  const COLUMNS = [{ id: 'name', head: 'Webhook', least: 110 }, { id: 'events', head: 'Events', least: 130, fold: 2 }, { id: 'last', head: 'Last delivery', least: 170 }, { id: 'controls', head: 'Actions', least: 210, fold: 3, label: '' }];
  const watched = new Watched(() => api.get<Schema['WebhookList']>('/webhooks'));
  $effect(() => watched.follow());
  let form = $state<{ name: string; url: string; events: string[] } | null>(null);
  let secret = $state<string | null>(null);
  let history = $state<string | null>(null);
  const testing = new Submission();
  const path = (name: string): string => `/webhooks/${encodeURIComponent(name)}`;

  async function create(): Promise<void> {
    secret = (await api.write<Schema['CreatedWebhook']>('POST', '/webhooks', form)).value.secret;
    await watched.now();
  }
  const test = (name: string) => testing.run(() => api.write('POST', `${path(name)}/test`).finally(() => watched.now()));
</script>

{#snippet result(delivery: Delivery)}
  <StatusMark kind="task" word={delivery.state} /> <Age time={delivery.created_at} />
  {#if delivery.error}
    <span class="detail"><Prose text={oneLine(delivery.error)} /> ({count(delivery.attempts, 'attempt')}){#if delivery.next_attempt_at}; next <Age time={delivery.next_attempt_at} />{/if}</span>
  {/if}
{/snippet}

{#snippet cell(id: string, { name, origin, events, last_delivery, conditions }: Webhook)}
  {#if id === 'name'}{name}<span class="detail mono">{oneLine(origin)}</span><ConditionNotes {conditions} />
  {:else if id === 'events'}{events.join(', ') || 'all'}
  {:else if id === 'last'}{#if last_delivery}{@render result(last_delivery)}{:else}<span class="muted">no deliveries</span>{/if}
  {:else}
    <button type="button" class="button plain" aria-label="Test {name}" disabled={testing.busy} onclick={() => test(name)}>Test</button>
    <button type="button" class="button plain" aria-label="History of {name}" onclick={() => (history = name)}>History</button>
    <ConfirmButton
      label="Remove" look="plain danger" name="Remove {name}" title="Remove the webhook {name}?" action="Remove webhook" danger
      command="muster webhooks rm {shellQuote(name)}" act={() => api.write('DELETE', path(name)).then(() => watched.now())}>
      <p>Its pending deliveries are dropped.</p>
    </ConfirmButton>
  {/if}
{/snippet}

<Fault what="Could not load webhooks" error={watched.error} />
<Fault what="Could not send the test" error={testing.error} />
{#if secret}<Secret title="Signing secret" name="signing secret" text={secret} onclose={() => (secret = null)} />{/if}
{#if watched.value?.items.length}<Table caption="Webhooks" columns={COLUMNS} rows={watched.value.items} key={(webhook) => webhook.name} {cell} />
{:else if watched.value}<p class="muted small">No webhooks. They report stopped rollouts, offline hosts, and failed deployments, backups and certificates.</p>{/if}
<div class="fields"><button type="button" class="button" onclick={() => (form = { name: '', url: '', events: [] })}>Add webhook</button></div>

{#if form}
  <ConfirmDialog title="Add a webhook" action="Create webhook" command="muster webhooks create {shellQuote(form.name || 'NAME')} URL{form.events.map((event) => ` --event ${event}`).join('')}" act={create} onclose={() => (form = null)}>
    <label>Name <input class="field" required maxlength="63" bind:value={form.name} /></label>
    <label>URL <input class="field" type="url" required autocomplete="off" placeholder="your endpoint, or a Slack incoming webhook" data-secret bind:value={form.url} /></label>
    <p class="muted">Events to send. With none selected, all are sent. Alerts and held changes go to alert channels.</p>
    {#each watched.value?.event_types ?? [] as event (event)}<label><input type="checkbox" value={event} bind:group={form.events} /> {event}</label>{/each}
  </ConfirmDialog>
{/if}
{#if history}
  <Dialog title="Deliveries to {history}" onclose={() => (history = null)}>
    {#await api.get<Schema['WebhookDeliveryList']>(`${path(history)}/deliveries`) then { items }}
      <ul>
        {#each items as delivery (delivery.id)}<li><code>{delivery.event}</code> {@render result(delivery)}<bdi class="detail"><Prose text={oneLine(delivery.text, 400)} /></bdi></li>
        {:else}<li class="muted">No deliveries yet</li>{/each}
      </ul>
    {:catch cause}<Fault what="Could not load deliveries" error={cause} />{/await}
  </Dialog>
{/if}

<style>
  ul { display: grid; gap: var(--u2); font-size: var(--size); overflow-wrap: anywhere; }
</style>

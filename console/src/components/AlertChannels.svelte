<!-- Where alerts are sent, with the outcome of the last delivery and a test button. -->
<script lang="ts">
  import { alerts, type AlertChannel } from '../lib/alerts';
  import { scopeWords } from '../lib/scopes';
  import { Submission } from '../lib/submission.svelte';
  import { count, oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import Age from './Age.svelte';
  import AlertChannelDialog, { CHANNEL_KINDS } from './AlertChannelDialog.svelte';
  import ConditionNotes from './ConditionNotes.svelte';
  import ConfirmButton from './ConfirmButton.svelte';
  import Fault from './Fault.svelte';
  import PageTitle from './PageTitle.svelte';
  import Prose from './Prose.svelte';
  import Secret from './Secret.svelte';
  import StatusMark from './StatusMark.svelte';
  import Table from './Table.svelte';

  const COLUMNS = [
    { id: 'name', head: 'Channel', least: 140 }, { id: 'route', head: 'Receives', least: 140, fold: 2 }, { id: 'last', head: 'Last delivery', least: 160 },
    { id: 'buttons', head: 'Actions', least: 190, fold: 3, label: '' },
  ];
  const watched = new Watched(alerts.channels, { repeatMs: 10_000 });
  const channels = $derived(watched.value?.items ?? null);
  $effect(() => watched.follow());
  let editing = $state.raw<{ channel: AlertChannel | null } | null>(null);
  let secret = $state<string | null>(null);
  const testing = new Submission();
  const test = (name: string) => testing.run(() => alerts.testChannel(name).finally(() => watched.now()));
</script>

{#snippet cell(id: string, channel: AlertChannel)}
  {@const { name, last_delivery: last } = channel}
  {#if id === 'name'}{name}<span class="detail">{CHANNEL_KINDS[channel.kind]}, {oneLine(channel.destination, 200)}</span><ConditionNotes conditions={channel.conditions} />
  {:else if id === 'route'}{channel.min_severity === 'critical' ? 'critical alerts' : 'all alerts'}{#if channel.events?.length}<span class="detail">and {count(channel.events.length, 'event type')}</span>{/if}{#if channel.scope}<bdi class="detail">of {oneLine(scopeWords(channel.scope), 300)}</bdi>{/if}
  {:else if id === 'last'}
    {#if last}<StatusMark kind="task" word={last.state} /> <Age time={last.created_at} />{#if last.error}<bdi class="detail"><Prose text={oneLine(last.error, 400)} /></bdi>{/if}{:else}<span class="muted">none yet</span>{/if}
    {#if channel.pending > 0}<span class="detail">{count(channel.pending, 'message')} waiting</span>{/if}
  {:else}
    <button type="button" class="button plain" aria-label="Test {name}" disabled={testing.busy} onclick={() => test(name)}>Test</button>
    <button type="button" class="button plain" aria-label="Edit {name}" onclick={() => (editing = { channel })}>Edit</button>
    <ConfirmButton
      label="Remove" look="plain danger" name="Remove {name}" title="Remove the channel {name}?" action="Remove channel" danger
      item={channel} act={(shown) => alerts.removeChannel(shown).then(() => watched.now())}>
      <p>It receives no more alerts, and its waiting messages are dropped.</p>
    </ConfirmButton>
  {/if}
{/snippet}

<PageTitle title="Alert channels" summary={channels && (channels.length === 0 ? 'No channels: nobody is notified of alerts.' : `${count(channels.length, 'channel')}.`)} />
<Fault what="Could not load channels" error={watched.error} />
<Fault what="Could not send the test" error={testing.error} />
{#if secret}<Secret title="Signing secret" name="signing secret" text={secret} onclose={() => (secret = null)} />{/if}
<div class="actions"><button type="button" class="button primary" onclick={() => (editing = { channel: null })}>Add channel</button></div>
{#if channels?.length}<Table caption="Channels" columns={COLUMNS} rows={channels} key={(channel) => channel.name} {cell} />{/if}

{#if editing}<AlertChannelDialog channel={editing.channel} eventTypes={watched.value?.event_types ?? []} onsaved={(made) => ((secret = made), watched.now())} onclose={() => (editing = null)} />{/if}

<!-- Every part that an agent reported, one tab at a time. What was not reported says so. -->
<script lang="ts">
  import type { AgentDetail } from '../lib/api';
  import { abilities } from '../lib/capabilities';
  import { session } from '../lib/session.svelte';
  import { can } from '../lib/states';
  import { count, visible } from '../lib/text';
  import Abilities from './Abilities.svelte';
  import AgentAssignments from './AgentAssignments.svelte';
  import AgentConfig from './AgentConfig.svelte';
  import AgentLabels from './AgentLabels.svelte';
  import Age from './Age.svelte';
  import AgentOutput from './AgentOutput.svelte';
  import AgentTrustPanel from './AgentTrustPanel.svelte';
  import Attributes from './Attributes.svelte';
  import BuiltWith from './BuiltWith.svelte';
  import CopyButton from './CopyButton.svelte';
  import CustomMessages from './CustomMessages.svelte';
  import DataTree from './DataTree.svelte';
  import EffectiveConfig from './EffectiveConfig.svelte';
  import Fingerprint from './Fingerprint.svelte';
  import HealthHistory from './HealthHistory.svelte';
  import HealthTree from './HealthTree.svelte';
  import KeyValues, { type Fact } from './KeyValues.svelte';
  import Messages from './Messages.svelte';
  import PackageTable from './PackageTable.svelte';
  import Section from './Section.svelte';
  import Timeline from './Timeline.svelte';

  interface Props {
    agent: AgentDetail;
    /** Which part of the report: 'effective', 'details', 'messages', or '' for the overview. */
    tab?: string;
    /** Something was changed: the agent is to be read anew. */
    ondone?: () => void;
  }
  const { agent, tab = '', ondone = () => {} }: Props = $props();

  const identity = $derived<Fact[]>([
    { name: 'Instance ID', value: uid },
    { name: 'Name', value: agent.name },
    { name: 'Namespace', value: agent.namespace },
    { name: 'Version', value: agent.version },
    { name: 'Service instance', value: agent.instance_id, code: true },
    { name: 'Host', value: agent.host },
    { name: 'OS', value: agent.os },
    { name: 'First seen', value: firstSeen },
    { name: 'Enrolled', value: enrolled },
    { name: 'Credential', value: agent.credential ? agent.credential.label || `number ${agent.credential.id}` : null },
  ]);
  const connection = $derived<Fact[]>([
    { name: 'Transport', value: agent.transport },
    { name: 'Server messages', value: agent.signed_messages ? 'Signed' : 'Not signed' },
    { name: 'Address', value: agent.peer_address, code: true },
    { name: 'Connected', value: connectedSince },
    { name: 'Last seen', value: lastSeen },
    { name: 'Sequence number', value: agent.sequence_num },
  ]);
  const unknownBits = $derived(hex(agent.unknown_capability_bits));
  const hasSettings = $derived(agent.connection_settings_status !== null && agent.connection_settings_status !== undefined);

  /** Decimal text as hex; null for zero and for what is no number. */
  function hex(decimal: string): string | null {
    return /^[1-9]\d{0,19}$/.test(decimal) ? BigInt(decimal).toString(16) : null;
  }

  const hasPackages = $derived(agent.package_statuses !== null && agent.package_statuses !== undefined);
</script>

{#snippet uid()}<span class="mono">{agent.instance_uid}</span> <CopyButton text={agent.instance_uid} what="instance ID" />{/snippet}
{#snippet firstSeen()}<Age time={agent.first_seen} none="unknown" />{/snippet}
{#snippet enrolled()}<Age time={agent.enrolled_at} none="unknown" />{/snippet}
{#snippet connectedSince()}<Age time={agent.state === 'disconnected' ? null : agent.connected_since} none="not connected" />{/snippet}
{#snippet lastSeen()}<Age time={agent.last_seen} full />{/snippet}

{#if tab === 'effective'}
  <Section title="Effective configuration" aside={agent.effective_config ? count(agent.effective_config.files.length, 'file') : null}>
    {#if agent.effective_config}<EffectiveConfig files={agent.effective_config.files} />
    {:else}<p class="muted">{can(agent, 'ReportsEffectiveConfig') ? 'Not reported yet.' : 'The agent does not report its effective configuration.'}</p>{/if}
  </Section>
{:else if tab === 'messages'}
  <Section title="Messages"><Messages uid={agent.instance_uid} /></Section>
  {#if agent.custom_capabilities.length > 0 && !session.whyNot('operator')}<Section title="Custom messages"><CustomMessages {agent} /></Section>{/if}
{:else if tab === 'details'}
  <div class="two">
    <div>
      <Section title="Attributes">
        <Attributes caption="Identifying" attributes={agent.description.identifying} />
        <div class="gap"></div>
        <Attributes caption="Non-identifying" attributes={agent.description.non_identifying} />
      </Section>
      {#if agent.components}
        <Section title="Available components">
          {#if agent.components.tree}<BuiltWith tree={agent.components.tree} />
          {:else}<p class="muted">The agent has sent only the hash of its component list so far.</p>{/if}
        </Section>
      {/if}
    </div>
    <div class="rail">
      <Section title="Connection">
        <KeyValues facts={connection} />
        {#if hasSettings}<details><summary class="sub">Status of connection settings</summary><DataTree value={agent.connection_settings_status} /></details>{/if}
        {#if agent.remote_config_status?.hash}<Fingerprint name="Config hash" text={agent.remote_config_status.hash} />{/if}
      </Section>
      <Section title="Capabilities">
        <Abilities abilities={abilities(agent)} />
        {#if unknownBits}<p class="muted small">The agent also reports unknown capabilities (bits 0x{unknownBits}).</p>{/if}
        {#if agent.custom_capabilities.length > 0}
          <p class="sub">Custom capabilities</p>
          <ul>{#each agent.custom_capabilities as name (name)}<li class="mono"><bdi>{visible(name)}</bdi></li>{/each}</ul>
        {/if}
      </Section>
    </div>
  </div>
{:else}
  <div class="two">
    <div>
      <Section title="Configuration"><AgentConfig {agent} {ondone} /></Section>

      <AgentAssignments uid={agent.instance_uid} />

      <Section title="Health" folded={agent.healthy !== false} aside={agent.health && agent.state === 'disconnected' ? 'last report before it disconnected' : null}>
        {#if agent.health}<HealthTree name={agent.name ?? 'agent'} health={agent.health} failing={agent.failing_exporters} />
          {#if agent.health.start_time}<p class="muted small">Started <Age time={agent.health.start_time} full /></p>{/if}
        {:else}<p class="muted">The agent reports no health.</p>{/if}
        <HealthHistory uid={agent.instance_uid} />
      </Section>

      {#if agent.custom_capabilities.includes('io.muster.supervisor.output')}<Section title="Recent output"><AgentOutput {agent} /></Section>{/if}

      <Section title="Timeline" folded><Timeline uid={agent.instance_uid} /></Section>
    </div>

    <div class="rail">
      <Section title="Labels"><AgentLabels {agent} {ondone} /></Section>
      <Section title="Trust"><AgentTrustPanel uid={agent.instance_uid} /></Section>
      <Section title="Identity" folded><KeyValues facts={identity} /></Section>
      {#if hasPackages}<Section title="Packages" folded><PackageTable statuses={agent.package_statuses} /></Section>{/if}
    </div>
  </div>
{/if}

<style>
  .gap { height: var(--u3); }
  .sub { font-size: var(--size); color: var(--text-muted); padding: var(--u2) 0 0; }
</style>

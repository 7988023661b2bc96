<!-- Upgrades a Collector under Muster's supervisor: first the key that its machine must trust, then a signed release. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { asApiError, type AgentDetail } from '../lib/api';
  import { packageKey } from '../lib/package-key.svelte';
  import { session } from '../lib/session.svelte';
  import { can } from '../lib/states';
  import CodeView from './CodeView.svelte';
  import CollectorRelease from './CollectorRelease.svelte';
  import Dialog from './Dialog.svelte';
  import Fault from './Fault.svelte';
  import PackageKey from './PackageKey.svelte';

  const { agent }: { agent: AgentDetail } = $props();
  let open = $state(false);
  const attribute = (key: string): string => String([...agent.description.identifying, ...agent.description.non_identifying].find((one) => one.key === key)?.value ?? '');
  const isSupervised = $derived(agent.custom_capabilities.includes('io.muster.supervisor.metrics') && agent.labels?.demo !== 'simulated');
  const enable = (key: string): string =>
    `sed -i -e 's/accepts_packages: false/accepts_packages: true/' -e 's|public_keys: \\[\\]|public_keys: [${key}]|' /etc/muster-supervisor/supervisor.yaml && systemctl restart muster-supervisor`;
</script>

{#if isSupervised && !session.scope && session.whyNot('operator') === null}<button type="button" class="button" onclick={() => (open = true)}>Upgrade</button>{/if}
{#if open && can(agent, 'AcceptsPackages')}
  <CollectorRelease service={agent.name} arch={attribute('host.arch')} onclose={() => (open = false)} />
{:else if open}
  <Dialog title="Allow upgrades" onclose={() => (open = false)}>
    <div class="form">
      <p>This Collector installs only packages that are signed with a key on its machine, and it has none yet.</p>
      {#await untrack(() => packageKey.ensure()) then}<PackageKey />{:catch cause}<Fault what="Could not load the signing key" error={asApiError(cause)} />{/await}
      {#if packageKey.key}
        <p>Run this as root on that machine. This dialog goes on when the agent is back.</p>
        <CodeView text={enable(packageKey.key)} name="command to allow upgrades" numbers={false} />
      {/if}
    </div>
  </Dialog>
{/if}

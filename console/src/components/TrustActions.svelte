<!-- Approve, reject, rotate, revoke or reset one agent, after confirmation. -->
<script lang="ts">
  import { ApiError } from '../lib/api';
  import { agentName } from '../lib/sentence';
  import { session } from '../lib/session.svelte';
  import { oneLine } from '../lib/text';
  import { actionsFor, ORIGINS, trust, type AgentTrust, type TrustAction } from '../lib/trust';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import HeldCredentials from './HeldCredentials.svelte';
  import KeyValues from './KeyValues.svelte';

  const { agent, ondone }: { agent: AgentTrust; ondone: () => void } = $props();
  const ACTIONS = {
    approve: { label: 'Approve', danger: false, effect: 'The agent will receive everything assigned to it, including secrets. Its name and host are self-reported, so check its address.' },
    reject: { label: 'Reject', danger: true, effect: 'The request is refused.' },
    rotate: { label: 'Rotate', danger: false, effect: 'The agent is offered a new credential. The old one works until the new one is used.' },
    revoke: { label: 'Revoke', danger: true, effect: 'The agent is disconnected and cannot reconnect until it is reset.' },
    reset: { label: 'Reset', danger: false, effect: 'The agent loses its credentials and returns to the approval queue.' },
  };
  const name = $derived(oneLine(agent.name ?? agent.instance_uid, 60));
  /** The fingerprint is fixed when the dialog opens, so that a CSR sent later is not approved unseen. */
  let asking = $state.raw<{ action: TrustAction; fingerprint: string | null } | null>(null);

  function ask(action: TrustAction): void {
    asking = { action, fingerprint: action === 'approve' ? agent.csr_fingerprint : null };
  }

  async function decide(): Promise<void> {
    if (!asking) return;
    const { changed } = await trust.decide({ action: asking.action, agents: [agent.instance_uid], csr_fingerprint: asking.fingerprint }).finally(ondone);
    if (changed === 0) throw new ApiError(409, 'nothing changed', 'This action no longer applies to the agent. Close the dialog to see its current state.');
  }
</script>

{#if !session.whyNot('operator')}
  <span class="actions">
    {#each actionsFor(agent) as action (action)}
      <button type="button" class="button plain" class:danger={ACTIONS[action].danger} aria-label="{ACTIONS[action].label} {name}" onclick={() => ask(action)}>{ACTIONS[action].label}</button>
    {/each}
  </span>
{/if}

{#if asking}
  {@const { label, danger, effect } = ACTIONS[asking.action]}
  <ConfirmDialog
    title="{label} {agentName(agent)}?" action={label} {danger} act={decide} onclose={() => (asking = null)}
    command="muster certificates {asking.action} {agent.instance_uid}{asking.fingerprint ? ` --csr-fingerprint ${asking.fingerprint}` : ''}">
    <p>{effect}</p>
    {#if asking.action === 'revoke'}<HeldCredentials load={() => trust.decide({ action: 'revoke', agents: [agent.instance_uid], dry_run: true })} />{/if}
    <KeyValues facts={[
      { name: 'Instance ID', value: agent.instance_uid, code: true },
      { name: 'Address', value: agent.address, code: true },
      { name: 'Enrolled with', value: ORIGINS[agent.origin] },
      ...(asking.fingerprint ? [{ name: 'CSR fingerprint', value: asking.fingerprint, code: true }] : []),
    ]} />
  </ConfirmDialog>
{/if}

<!-- Agent trust: the approval queue, credentials and their rotation, rules, client CAs and the policy. -->
<script lang="ts">
  import ActButton from '../components/ActButton.svelte';
  import ApprovalRules from '../components/ApprovalRules.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import BulkTrustDialog from '../components/BulkTrustDialog.svelte';
  import ClientAuthorities from '../components/ClientAuthorities.svelte';
  import Fault from '../components/Fault.svelte';
  import Notice from '../components/Notice.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import Section from '../components/Section.svelte';
  import TrustPolicyPanel from '../components/TrustPolicyPanel.svelte';
  import TrustTable from '../components/TrustTable.svelte';
  import { api } from '../lib/api';
  import { router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl } from '../lib/shell';
  import { count, number } from '../lib/text';
  import { trust } from '../lib/trust';
  import { Watched } from '../lib/watched.svelte';

  const FILTERS = { approved: 'approved', old: 'on an old credential', rejected: 'rejected', revoked: 'revoked' };
  const watched = new Watched(trust.status);
  $effect(() => (session.scope ? undefined : watched.follow('agents')));
  const status = $derived(watched.value);
  const filter = $derived(new URLSearchParams(router.search).get('state') ?? 'approved');
  const why = $derived(session.whyNot('operator'));
  const ondone = (): void => watched.soon();
  let bulk = $state<'approve' | 'rotate' | null>(null);
</script>

<svelte:head><title>Certificates · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="Certificates" summary={status && `${count(status.pending, 'agent')} pending approval; ${number(status.registered)} with an issued credential.`} />
  <Fault what="Could not load the trust status" error={watched.error} />
  {#if status || session.scope}
    {#if status?.on_old_credential}
      <Notice title="Rotation in progress: {number(status.on_old_credential)} of {count(status.registered, 'agent')} still on the old credential.">
        <a href="/certificates?state=old">Show these agents</a>
      </Notice>
    {/if}
    <Section title="Approval queue" aside={status && number(status.pending)}>
      <TrustTable filter="pending" caption="Pending agents" none="No agents are waiting." />
      {#if !status || status.pending > 1}<div class="fields"><ActButton {why} onclick={() => (bulk = 'approve')}>Approve by selector</ActButton></div>{/if}
    </Section>
    <Section title="Agent credentials">
      <div class="actions">
        <label class="small">State
          <select class="field" value={filter} onchange={(event) => router.go(`/certificates?state=${event.currentTarget.value}`, true)}>
            {#each Object.entries(FILTERS) as [value, label] (value)}<option {value}>{label}</option>{/each}
          </select>
        </label>
        <ActButton why={why ?? (status?.registered === 0 ? 'No credentials have been issued; see the policy.' : null)} onclick={() => (bulk = 'rotate')}>Rotate credentials</ActButton>
      </div>
      {#key filter}<TrustTable {filter} caption="Agents by trust state" none="No agents in this state" />{/key}
    </Section>
  {/if}
  {#if status}
    <div class="two">
      <div>
        <Section title="Auto-approval rules"><ApprovalRules rules={status.rules} {ondone} /></Section>
        <Section title="Client CAs"><ClientAuthorities authorities={status.authorities} {ondone} /></Section>
      </div>
      <div class="rail"><Section title="Policy"><TrustPolicyPanel policy={status.policy} etag={status.etag} {ondone} /></Section></div>
    </div>
  {/if}
  <AsCommand command="muster certificates status" call={curl(window.location.origin, `${api.base}/trust`)} more={[{ name: 'queue', text: 'muster certificates pending' }]} />
</div>

{#if bulk}<BulkTrustDialog action={bulk} onclose={() => (bulk = null)} />{/if}

<!-- Shows and edits who needs approval and which credentials the server issues. -->
<script lang="ts">
  import type { Version } from '../lib/api';
  import { session } from '../lib/session.svelte';
  import { span } from '../lib/time';
  import { trust, type TrustPolicy } from '../lib/trust';
  import ActButton from './ActButton.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import KeyValues from './KeyValues.svelte';

  const { policy, etag, ondone }: { policy: TrustPolicy; etag: Version; ondone: () => void } = $props();
  const DAY_SECONDS = 86_400;
  let draft = $state<TrustPolicy | null>(null);
  let days = $state(0);
  let version: Version;

  function edit(): void {
    draft = { ...policy };
    days = policy.lifetime_seconds / DAY_SECONDS;
    version = etag;
  }

  const save = () => trust.setPolicy({ ...draft, lifetime_seconds: Math.round(days * DAY_SECONDS) }, version).then(ondone);
</script>

<KeyValues facts={[
  { name: 'New agents', value: policy.require_approval ? 'require approval' : 'approved on enrolment' },
  { name: 'Trust on first use', value: policy.trust_on_first_use ? 'on' : 'off' },
  { name: 'Issued credential', value: policy.issue },
  { name: 'Lifetime', value: span(policy.lifetime_seconds * 1000) },
  { name: 'Bootstrap CA', value: policy.bootstrap_ca ? 'configured' : 'none' },
]} />
<div class="fields"><ActButton why={session.whyNot('admin')} onclick={edit}>Edit policy</ActButton></div>

{#if draft}
  <ConfirmDialog title="Edit trust policy" action="Save policy" act={save} onclose={() => (draft = null)}>
    <label><input type="checkbox" bind:checked={draft.require_approval} /> Require approval for new agents</label>
    <label><input type="checkbox" bind:checked={draft.trust_on_first_use} /> Trust on first use: let agents without a credential join the queue</label>
    <label>Credential to issue
      <select class="field" bind:value={draft.issue}>
        <option value="none">none</option>
        <option value="certificate">client certificate (mTLS)</option>
        <option value="token">per-agent token</option>
      </select>
    </label>
    <label>Lifetime in days <input class="field" type="number" min="0" max="366" step="any" required bind:value={days} /></label>
    <label>Bootstrap CA (PEM, optional) <textarea class="field mono" rows="3" bind:value={draft.bootstrap_ca}></textarea></label>
  </ConfirmDialog>
{/if}

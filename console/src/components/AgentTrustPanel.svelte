<!-- One agent's approval state and credential. -->
<script lang="ts">
  import { trust } from '../lib/trust';
  import { Watched } from '../lib/watched.svelte';
  import CredentialSummary from './CredentialSummary.svelte';
  import Fault from './Fault.svelte';
  import KeyValues from './KeyValues.svelte';
  import StatusMark from './StatusMark.svelte';
  import TrustActions from './TrustActions.svelte';

  const { uid }: { uid: string } = $props();
  const watched = new Watched(() => trust.agent(uid));
  const id = $derived(uid);
  $effect(() => watched.follow(['agents', id]));
</script>

<Fault what="Could not load the trust state" error={watched.error} />
{#if watched.value}
  {@const agent = watched.value}
  {#snippet mark()}<StatusMark kind="trust" word={agent.state} />{/snippet}
  {#snippet credential()}<CredentialSummary {agent} />{/snippet}
  <KeyValues facts={[{ name: 'State', value: mark }, { name: 'Authentication', value: credential }]} />
  <div class="fields"><TrustActions {agent} ondone={() => watched.soon()} /></div>
{/if}

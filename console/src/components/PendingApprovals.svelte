<!-- Points to the approval queue while agents are waiting in it. -->
<script lang="ts">
  import { count } from '../lib/text';
  import { trust } from '../lib/trust';
  import { Watched } from '../lib/watched.svelte';
  import Notice from './Notice.svelte';

  const status = new Watched(trust.status, { gapMs: 5000 });
  $effect(() => status.follow('agents'));
</script>

{#if status.value?.pending}
  <Notice tone="warn" title="{count(status.value.pending, 'agent')} pending approval"><a href="/certificates">Review the queue</a></Notice>
{/if}

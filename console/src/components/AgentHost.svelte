<!-- The host on whose machine an agent runs, when its machine is one. -->
<script lang="ts">
  import type { AgentDetail } from '../lib/api';
  import { marksOf } from '../lib/host-words';
  import { hosts } from '../lib/hosts';
  import { hostHref } from '../lib/router.svelte';
  import { oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import StatusMark from './StatusMark.svelte';

  const { agent }: { agent: Pick<AgentDetail, 'description'> } = $props();
  const machine = $derived.by(() => {
    const all = [...agent.description.identifying, ...agent.description.non_identifying];
    const value = all.find((one) => one.key === 'host.id')?.value;
    return typeof value === 'string' ? value : null;
  });
  const list = new Watched(() => hosts.list());
  $effect(() => (machine === null ? undefined : list.follow('hosts')));
  const host = $derived(list.value?.items.find((one) => one.machine_id !== '' && one.machine_id === machine) ?? null);
</script>

{#if host}
  <p>
    <span class="muted">Runs on host</span> <a href={hostHref(host)}><bdi>{oneLine(host.name)}</bdi></a>
    {#each marksOf(host) as word (word)}<StatusMark kind="host" {word} conditions={host.conditions} />{/each}
  </p>
{/if}

<style>
  p { display: flex; flex-wrap: wrap; align-items: baseline; gap: 0 var(--u2); font-size: var(--size); }
</style>

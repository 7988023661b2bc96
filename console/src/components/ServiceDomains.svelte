<!-- The domains of one service, if it has any. -->
<script lang="ts">
  import { ingress } from '../lib/ingress';
  import { Watched } from '../lib/watched.svelte';
  import DomainTable from './DomainTable.svelte';
  import Fault from './Fault.svelte';
  import Section from './Section.svelte';

  const { project, service }: { project: string; service: string } = $props();
  const list = new Watched(() => Promise.all([ingress.domains(), ingress.rules()]));
  $effect(() => list.follow('projects'));
  const domains = $derived(list.value?.[0].filter((domain) => domain.project === project && domain.service === service) ?? []);
</script>

<Fault what="Could not load domains" error={list.error} />
{#if domains.length > 0}<Section title="Domains"><DomainTable {domains} rules={list.value?.[1] ?? []} ondone={() => list.soon()} /></Section>{/if}

<!-- For the overview: the combined usage of online hosts. -->
<script lang="ts">
  import { cpuUse, diskUse, memoryUse } from '../lib/host-words';
  import type { Host } from '../lib/hosts';
  import KeyValues from './KeyValues.svelte';
  import Section from './Section.svelte';
  import UseBar from './UseBar.svelte';

  const { hosts }: { hosts: Host[] } = $props();
  const reporting = $derived(hosts.filter((host) => host.state === 'online' && host.cpu_used !== null));
  const sum = (value: (host: Host) => number | null): number => reporting.reduce((total, host) => total + (value(host) ?? 0), 0);
  const cpus = $derived(sum((host) => host.cpus));
</script>

{#snippet cpu()}<UseBar of="CPU" use={cpuUse({ cpus, cpu_used: sum((host) => host.cpus * (host.cpu_used ?? 0)) / cpus })} />{/snippet}
{#snippet memory()}<UseBar of="Memory" use={memoryUse({ memory_bytes: sum((host) => host.memory_bytes), memory_available_bytes: sum((host) => host.memory_available_bytes) })} />{/snippet}
{#snippet disk()}<UseBar of="Disk" use={diskUse({ disk_total_bytes: sum((host) => host.disk_total_bytes), disk_free_bytes: sum((host) => host.disk_free_bytes) })} />{/snippet}

{#if cpus > 0}
  <Section title="Cluster capacity"><KeyValues facts={[{ name: 'CPU', value: cpu }, { name: 'Memory', value: memory }, { name: 'Disk', value: disk }]} /></Section>
{/if}

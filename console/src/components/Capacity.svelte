<!-- The combined usage of online hosts. -->
<script lang="ts">
  import { cpuUse, diskUse, memoryUse } from '../lib/host-words';
  import type { Host } from '../lib/hosts';
  import Gauge from './Gauge.svelte';
  import Section from './Section.svelte';

  const { hosts, picture = false }: { hosts: Host[]; picture?: boolean } = $props();
  const reporting = $derived(hosts.filter((host) => host.state === 'online' && host.cpu_used !== null));
  const sum = (value: (host: Host) => number | null): number => reporting.reduce((total, host) => total + (value(host) ?? 0), 0);
  const cpus = $derived(sum((host) => host.cpus));
</script>

{#if cpus > 0}
  <Section title="Cluster capacity" {picture}>
    <div class="gauges">
      <Gauge of="CPU" use={cpuUse({ cpus, cpu_used: sum((host) => host.cpus * (host.cpu_used ?? 0)) / cpus })} />
      <Gauge of="Memory" use={memoryUse({ memory_bytes: sum((host) => host.memory_bytes), memory_available_bytes: sum((host) => host.memory_available_bytes) })} />
      <Gauge of="Disk" use={diskUse({ disk_total_bytes: sum((host) => host.disk_total_bytes), disk_free_bytes: sum((host) => host.disk_free_bytes) })} />
    </div>
  </Section>
{/if}

<style>
  .gauges { display: flex; flex-wrap: wrap; gap: var(--u3); }
</style>

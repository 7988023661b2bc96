<!-- Routes a domain, or a path on it, to a service. -->
<script lang="ts">
  import { ingress } from '../lib/ingress';
  import type { Schema } from '../lib/openapi';
  import { fullName } from '../lib/service-words';
  import { services } from '../lib/services';
  import { Watched } from '../lib/watched.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Fault from './Fault.svelte';

  const { ondone, onclose }: { ondone: () => void; onclose: () => void } = $props();
  const list = new Watched(services.list);
  $effect(() => list.follow());
  const form = $state({ name: '', path: '/', port: null as number | null, https: true, protocol: 'http' as Schema['DomainProtocol'], strip_path: false });
  let target = $state('');
  let mebibytes = $state<number | null>(null);
  let seconds = $state<number | null>(null);

  function add(): Promise<void> {
    const [project = '', service = ''] = target.split('/');
    return ingress.addDomain({ ...form, name: form.name.trim(), project, service, max_body_bytes: mebibytes && mebibytes * 2 ** 20, timeout_ms: seconds && seconds * 1000 }).then(ondone);
  }
</script>

<ConfirmDialog title="Add domain" action="Add" why={list.value?.items.length === 0 ? 'Deploy a service first.' : null} act={add} {onclose}>
  <Fault what="Could not load services" error={list.error} />
  <div class="form">
    <label>Domain name <input class="field" required placeholder="shop.example.net" autocapitalize="none" bind:value={form.name} /></label>
    <label>Path prefix <input class="field" required bind:value={form.path} /></label>
    <label>Service
      <select class="field" required bind:value={target}>
        <option value="">choose</option>
        {#each list.value?.items ?? [] as service (service.id)}<option>{fullName(service)}</option>{/each}
      </select>
    </label>
    <label>Container port <input class="field" type="number" min="1" max="65535" placeholder="automatic" bind:value={form.port} /></label>
    <label>Backend protocol
      <select class="field" bind:value={form.protocol}><option value="http">HTTP/1.1 and WebSocket</option><option value="h2c">HTTP/2 and gRPC</option></select>
    </label>
    <label>Largest request body (MiB, 0 for no limit) <input class="field" type="number" min="0" placeholder="default" bind:value={mebibytes} /></label>
    <label>Response timeout (seconds) <input class="field" type="number" min="1" placeholder="default" bind:value={seconds} /></label>
    <label><input type="checkbox" bind:checked={form.https} /> Serve HTTPS with an automatic certificate</label>
    <label><input type="checkbox" bind:checked={form.strip_path} /> Strip the prefix before forwarding</label>
  </div>
</ConfirmDialog>

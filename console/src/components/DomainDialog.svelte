<!-- Routes a domain, or a path on it, to a service. Its password is saved with it, so the site is never public first. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { ingress } from '../lib/ingress';
  import type { Schema } from '../lib/openapi';
  import { fullName } from '../lib/service-words';
  import { services } from '../lib/services';
  import { sources, type Source } from '../lib/sources';
  import { oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Dialog from './Dialog.svelte';
  import DomainAccess from './DomainAccess.svelte';
  import Fault from './Fault.svelte';
  import Prose from './Prose.svelte';

  interface Props {
    /** Limit the services to choose from. */
    project?: string;
    service?: string;
    /** Changes or removes the domain that this source adds to its app. */
    source?: Source;
    ondone: () => void;
    onclose: () => void;
  }
  const { project, service, source, ondone, onclose }: Props = $props();
  const list = new Watched(services.list);
  $effect(() => list.follow());
  const offered = $derived(list.value?.items.filter((one) => one.project === (project ?? one.project) && one.name === (service ?? one.name)) ?? []);
  const opened = untrack(() => source);
  const stored = opened?.app?.domain ?? '';
  const form = $state({ name: stored, path: '/', port: null as number | null, https: true, protocol: 'http' as Schema['DomainProtocol'], strip_path: false });
  const login = $state({ name: 'admin', password: '' });
  let target = $state('');
  /** What is left to do after the domain was added. */
  let warning = $state('');
  let mebibytes = $state<number | null>(null);
  let seconds = $state<number | null>(null);
  const chosen = $derived(offered.length === 1 ? offered[0] : offered.find((one) => fullName(one) === target));
  const name = $derived(form.name.trim());
  const why = $derived.by(() => {
    if (source) return name === stored ? 'No changes yet.' : null;
    return list.value && offered.length === 0 ? 'Deploy a service first.' : null;
  });

  async function add(): Promise<void> {
    const domain = { ...form, name, project: chosen?.project ?? '', service: chosen?.name ?? '', max_body_bytes: mebibytes && mebibytes * 2 ** 20, timeout_ms: seconds && seconds * 1000 };
    const added = await (login.password ? ingress.addDomainWithRules(domain, { users: [{ ...login, name: login.name.trim() }] }) : ingress.addDomain(domain));
    warning = (added.value as Schema['Domain'] | undefined)?.warning ?? '';
    ondone();
  }

  const replace = (old: Source) => sources.setDomain(old, { domain: name || null, ...(login.password && { user: login.name.trim(), password: login.password }) }).then(ondone);
</script>

{#if warning}
  <Dialog title="Domain added" {onclose}><p><Prose text={oneLine(warning, 600)} /></p></Dialog>
{:else}
  <ConfirmDialog title={source ? 'Change domain' : 'Add domain'} action={source ? 'Save and deploy' : 'Add'} {why} act={opened ? () => replace(opened) : add} onclose={() => warning || onclose()}>
    <Fault what="Could not load services" error={list.error} />
    <label>Domain name <input class="field" required={!source} placeholder="shop.example.net" autocapitalize="none" bind:value={form.name} /></label>
    {#if source}
      <p class="muted">A new name does not get the password of {stored}. Without a name, an app that has no Compose file becomes public on a port of its host, without a password.</p>
    {:else}
      <label>Service
        <select class="field" required bind:value={() => (chosen ? fullName(chosen) : ''), (next) => (target = next)}>
          <option value="">choose</option>
          {#each offered as one (one.id)}<option>{fullName(one)}</option>{/each}
        </select>
      </label>
      <label>Container port <input class="field" type="number" min="1" max="65535" placeholder="automatic" bind:value={form.port} /></label>
    {/if}
    <label>Password <input class="field" type="password" minlength="8" placeholder="none: the site is public" autocomplete="new-password" bind:value={login.password} /></label>
    {#if login.password}
      <label>User name <input class="field" required autocomplete="off" autocapitalize="none" bind:value={login.name} /></label>
    {:else if name !== stored}
      <DomainAccess domain={source ? name : `${name}/${form.path.replace(/^\//, '')}`} project={source?.settings.project ?? chosen?.project ?? ''} service={source ? '' : chosen?.name} port={form.port} />
    {/if}
    {#if !source}
      <details>
        <summary>Path, protocol and limits</summary>
        <div class="form">
          <label>Path prefix <input class="field" required bind:value={form.path} /></label>
          <label>Backend protocol
            <select class="field" bind:value={form.protocol}><option value="http">HTTP/1.1 and WebSocket</option><option value="h2c">HTTP/2 and gRPC</option></select>
          </label>
          <label>Largest request body (MiB, 0 for no limit) <input class="field" type="number" min="0" placeholder="default" bind:value={mebibytes} /></label>
          <label>Response timeout (seconds) <input class="field" type="number" min="1" placeholder="default" bind:value={seconds} /></label>
          <label><input type="checkbox" bind:checked={form.https} /> Serve HTTPS with an automatic certificate</label>
          <label><input type="checkbox" bind:checked={form.strip_path} /> Strip the prefix before forwarding</label>
        </div>
      </details>
    {/if}
  </ConfirmDialog>
{/if}

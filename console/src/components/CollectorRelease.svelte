<!-- Upgrades Collectors: the server downloads a release, this browser signs it, and its rollout is the next page. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { assignments } from '../lib/assignments';
  import { packagePath, packages } from '../lib/packages';
  import { assignmentHref, router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { COLLECTOR } from '../lib/snippets';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import PackageSigner from './PackageSigner.svelte';
  import PackageUpload from './PackageUpload.svelte';

  interface Props {
    /** The `service.name` and `host.arch` of the agent to start from. */
    service?: string | null;
    arch?: string;
    onclose: () => void;
  }
  const { service, arch, onclose }: Props = $props();
  const RELEASES = 'https://github.com/open-telemetry/opentelemetry-collector-releases/releases/download';
  /** A supervisor needs the opamp extension, which otelcol lacks, and the nop receiver and exporter, which otelcol-k8s lacks. */
  const distribution = 'otelcol-contrib';
  const name = 'collector';
  const offered = $derived(['amd64', 'arm64', arch].filter((one, at, all) => one && all.indexOf(one) === at));
  let architectures = $state(untrack(() => [arch || 'amd64']));
  let typed = $state('');
  let mirror = $state('');
  let secret = $state<string>();
  let step = $state('');
  let uploading = $state(false);
  const version = $derived(typed.trim().replace(/^v/, ''));
  const isOneFile = $derived(/\.(tar\.gz|tgz)(\?|$)/.test(mirror.trim()));
  const why = $derived.by(() => {
    if (architectures.length === 0) return 'Choose a platform.';
    if (isOneFile && architectures.length > 1) return 'The URL of one archive serves only one platform.';
    return secret ? null : 'Load the key that these Collectors trust.';
  });
  const cancel = new AbortController();
  $effect(() => () => cancel.abort());

  function urlOf(architecture: string): string {
    const base = mirror.trim().replace(/\/$/, '') || RELEASES;
    return isOneFile ? base : `${base}/v${version}/${distribution}_${version}_linux_${architecture}.tar.gz`;
  }

  async function toRollout(stored: string): Promise<void> {
    const config = `package/${stored}`;
    const selector = service && /^[\w.-]+$/.test(service) ? `service.name=${service}` : null;
    const wanted = version;
    const [{ items }, { versions }] = await Promise.all([assignments.list({ config }), packages.get(stored)]);
    const revision = String((versions.find((one) => one.version === wanted) ?? versions[0])?.revision);
    if (!items[0]) router.go(`/new-assignment?${new URLSearchParams({ config, revision, ...(selector && { selector }) })}`);
    else router.go(items.length === 1 ? `${assignmentHref(items[0].id)}?roll=${revision}` : packagePath(stored));
  }

  async function fetchRelease(): Promise<void> {
    for (const architecture of architectures) {
      const platform = `linux/${architecture}`;
      step = `The server is downloading ${distribution} ${version} for ${platform}.`;
      await packages.upload({ name, version, platform, type: 'top-level' }, urlOf(architecture), secret, { signal: cancel.signal, onprogress: () => {} }).finally(() => (step = ''));
    }
    await toRollout(name);
  }
</script>

{#if uploading}<PackageUpload suggested={{ name, version, platform: `linux/${architectures[0] ?? 'amd64'}` }} ondone={toRollout} {onclose} />
{:else}
  <ConfirmDialog title="Upgrade Collectors" action="Download and sign" act={fetchRelease} {why} {onclose}>
    <p>This downloads <code>{distribution}</code>. Next, you choose the agents and review the rollout. A Collector that does not stay healthy returns to its previous version.</p>
    <label>Version <input class="field" required placeholder={COLLECTOR} bind:value={typed} autocomplete="off" /></label>
    {#each offered as one (one)}<label><input type="checkbox" value={one} bind:group={architectures} /> linux/{one}</label>{/each}
    {#if !session.whyNot('admin')}<label>Mirror or archive URL <input class="field" type="url" placeholder="the releases on GitHub" bind:value={mirror} /></label>{/if}
    <PackageSigner bind:secret />
    <p><button type="button" class="button" onclick={() => (uploading = true)}>Upload a file instead</button></p>
    {#if step}<p role="status">{step}</p>{/if}
  </ConfirmDialog>
{/if}

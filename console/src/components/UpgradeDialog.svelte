<!-- Uploads signed agent binaries and starts an upgrade, after a dry run. Closing the dialog cancels the upload. -->
<script lang="ts">
  import { count, oneLine } from '../lib/text';
  import { readBinaries, upgrades } from '../lib/upgrades';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Notice from './Notice.svelte';
  import Prose from './Prose.svelte';

  const { ondone, onclose }: { ondone: () => void; onclose: () => void } = $props();
  let files = $state.raw<File[]>([]);
  let hosts = $state.raw<string[]>([]);
  let batch = $state(50);
  let timeout = $state(120);
  let progress = $state<number | null>(null);
  const cancel = new AbortController();
  $effect(() => () => cancel.abort());
  const binaries = $derived(files.length > 0 ? readBinaries(files) : null);
  const plan = $derived.by(() => {
    const options = { hosts, dry_run: true };
    return binaries?.then((all) => upgrades.start(all, options));
  });

  let accepted = $state.raw<unknown>(null);
  const planned = $derived(accepted === plan);
  $effect(() => {
    const asked = plan;
    asked?.then(() => void (asked === plan && (accepted = asked)), () => {});
  });

  async function start(): Promise<void> {
    const all = (await binaries) ?? [];
    for (const binary of all) await upgrades.upload(binary, { signal: cancel.signal, onprogress: (share) => (progress = share) }).finally(() => (progress = null));
    await upgrades.start(all, { hosts, batch_size: batch, timeout_seconds: timeout });
    ondone();
  }
</script>

<ConfirmDialog title="Upgrade host agents" action="Start upgrade" act={start} why={planned ? null : 'The plan appears here once the files are accepted.'} {onclose}>
  <label>Binaries and their .minisig files <input type="file" multiple required onchange={(event) => (files = [...(event.currentTarget.files ?? [])])} /></label>
  <label>Hosts <input class="field" placeholder="all, or names separated by spaces" onchange={(event) => (hosts = event.currentTarget.value.split(/[\s,]+/).filter(Boolean))} /></label>
  <label>Most hosts per wave <input class="field" type="number" min="1" required bind:value={batch} /></label>
  <label>Roll back unless reconnected within (seconds) <input class="field" type="number" min="10" max="3600" required bind:value={timeout} /></label>
  {#if plan}
    {#await plan}<p class="muted">Checking</p>
    {:then upgrade}
      {@const others = upgrade.hosts.filter(({ state }) => state !== 'pending')}
      <p>{count(upgrade.hosts.length - others.length, 'host')} will be upgraded. Containers and traffic continue.</p>
      {#each others.slice(0, 10) as host (host.id)}<p class="muted">{host.name}: <Prose text={oneLine(host.reason ?? host.state)} /></p>{/each}
    {:catch error}<Notice tone="bad" title="Cannot upgrade"><Prose text={oneLine(error.message, 400)} /></Notice>{/await}
  {/if}
  {#if progress !== null}<label>Uploading, {Math.round(progress * 100)} % <progress value={progress}></progress></label>{/if}
</ConfirmDialog>

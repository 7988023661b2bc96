<!-- Where backups are stored. -->
<script lang="ts">
  import { CREATE, type Version } from '../lib/api';
  import { session } from '../lib/session.svelte';
  import { count, oneLine } from '../lib/text';
  import { volumes, type Target } from '../lib/volumes';
  import ActButton from './ActButton.svelte';
  import ConfirmButton from './ConfirmButton.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Table from './Table.svelte';

  const { targets, ondone }: { targets: Target[]; ondone: () => void } = $props();
  const COLUMNS = [{ id: 'name', head: 'Target', least: 100 }, { id: 'location', head: 'Location', least: 260, fold: 1, label: '', class: 'mono' }, { id: 'controls', head: 'Actions', least: 200 }];
  const EMPTY = { name: '', location: '', endpoint: '', region: '', access_key_id: '', secret_access_key: '', ca_pem: '' };
  let form = $state<typeof EMPTY | null>(null);
  let version = $state<Version>(CREATE);
  let scanned = $state('');
  const role = $derived(session.whyNot('admin'));
  const save = ({ name, ...fields }: typeof EMPTY) => volumes.setTarget(name, fields, version).then(ondone);

  function edit(target?: Target): void {
    form = { ...EMPTY, ...(target && { name: target.name, location: target.location, endpoint: target.endpoint ?? '' }) };
    version = target ? target.etag : CREATE;
  }

  async function scan(target: Target): Promise<void> {
    const { length } = await volumes.scanTarget(target);
    scanned = `Scanned ${target.name}: ${length > 0 ? `started to verify ${count(length, 'backup')}` : 'nothing new to verify'}.`;
    ondone();
  }
</script>

{#snippet cell(id: string, target: Target)}
  {#if id === 'name'}{target.name}{#if target.offsite}<span class="detail">off-site</span>{/if}
  {:else if id === 'location'}{oneLine(target.location)}{target.endpoint ? ` at ${oneLine(target.endpoint)}` : ''}{#if target.keeps_versions}<span class="detail">Keeps deleted versions; give it a lifecycle rule.</span>{/if}
  {:else}
    <ConfirmButton
      label="Scan" look="plain" name="Scan {target.name}" offered={!session.whyNotEverywhere('operator')}
      title="Scan the target {target.name}?" action="Scan target" item={target} act={scan}>
      <p>The server compares the target's files with its list of backups, and verifies those that are unknown or seem lost.</p>
    </ConfirmButton>
    {#if target.name === 'server'}<span class="muted">built in</span>
    {:else if !role}
      <button type="button" class="button plain" aria-label="Replace {target.name}" onclick={() => edit(target)}>Replace</button>
      <ConfirmButton
        label="Remove" look="plain danger" name="Remove {target.name}" title="Remove the target {target.name}?" action="Remove target" danger
        item={target} act={(shown) => volumes.removeTarget(shown).then(ondone)}>
        <p>Its credentials are deleted from this server.</p>
      </ConfirmButton>
    {/if}
  {/if}
{/snippet}

<Table caption="Backup targets" columns={COLUMNS} rows={targets} key={(target) => target.name} {cell} />
{#if targets.every(({ name }) => name === 'server')}<p class="fields">No bucket yet. Backups on the server's disk would be lost with it.</p>{/if}
{#if scanned}<p class="small" role="status">{scanned}</p>{/if}
<div class="fields">
  <ActButton why={role} onclick={() => edit()}>Add bucket</ActButton>
</div>

{#if form}
  {@const target = form}
  <ConfirmDialog title={version === CREATE ? 'Add an S3 bucket' : `Replace ${target.name}`} action={version === CREATE ? 'Save bucket' : 'Replace bucket'} act={() => save(target)} onclose={() => (form = null)}>
    <label>Name <input class="field" required readonly={version !== CREATE} bind:value={target.name} /></label>
    <label>Bucket and prefix <input class="field" required placeholder="s3://backups/muster" bind:value={target.location} /></label>
    <label>Endpoint <input class="field" type="url" placeholder="defaults to AWS" bind:value={target.endpoint} /></label>
    <label>Region <input class="field" placeholder="us-east-1" bind:value={target.region} /></label>
    <label>Access key ID <input class="field" required autocomplete="off" bind:value={target.access_key_id} /></label>
    <label>Secret access key <input class="field" type="password" required autocomplete="new-password" bind:value={target.secret_access_key} /></label>
    <label>CA certificate (PEM, optional) <textarea class="field mono" rows="2" bind:value={target.ca_pem}></textarea></label>
    <p class="muted">The server writes, reads and deletes a test object before it saves the target.</p>
  </ConfirmDialog>
{/if}

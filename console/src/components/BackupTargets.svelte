<!-- Where backups are stored, and the key that decrypts them. -->
<script lang="ts">
  import { session } from '../lib/session.svelte';
  import { count, oneLine } from '../lib/text';
  import { volumes, type Target } from '../lib/volumes';
  import ActButton from './ActButton.svelte';
  import CodeView from './CodeView.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Notice from './Notice.svelte';
  import Table from './Table.svelte';

  const { targets, ondone }: { targets: Target[]; ondone: () => void } = $props();
  const COLUMNS = [{ id: 'name', head: 'Target', least: 100 }, { id: 'location', head: 'Location', least: 260, fold: 1, label: '', class: 'mono' }, { id: 'controls', head: 'Actions', least: 130 }];
  const EMPTY = { name: '', location: '', endpoint: '', region: '', access_key_id: '', secret_access_key: '', ca_pem: '' };
  let form = $state<typeof EMPTY | null>(null);
  let removing = $state.raw<Target | null>(null);
  let scanning = $state.raw<Target | null>(null);
  let scanned = $state('');
  let exporting = $state(false);
  let recoveryFile = $state<string | null>(null);
  let confirmingFile = $state(false);
  let key = $state<string | null>(null);
  const role = $derived(session.whyNot('admin'));
  const save = ({ name, ...fields }: typeof EMPTY) => volumes.setTarget(name, fields).then(ondone);

  async function exportKey(): Promise<void> {
    key = await volumes.exportKey();
    ondone();
  }

  async function exportRecoveryFile(): Promise<void> {
    recoveryFile = await volumes.recoveryFile();
    ondone();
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
    {#if !session.scope && !session.whyNot('operator')}<button type="button" class="button plain" aria-label="Scan {target.name}" onclick={() => (scanning = target)}>Scan</button>{/if}
    {#if target.name === 'server'}<span class="muted">built in</span>
    {:else if !role}<button type="button" class="button plain danger" aria-label="Remove {target.name}" onclick={() => (removing = target)}>Remove</button>{/if}
  {/if}
{/snippet}

<Table caption="Backup targets" columns={COLUMNS} rows={targets} key={(target) => target.name} {cell} />
{#if scanned}<p class="small" role="status">{scanned}</p>{/if}
{#if key}
  <Notice tone="warn" title="Backup key">
    <p>Store it away from this server. It decrypts every backup.</p>
    <CodeView text={key} name="age identity" numbers={false} />
    <button type="button" class="button" onclick={() => (key = null)}>Done</button>
  </Notice>
{/if}
{#if recoveryFile}
  <Notice tone="warn" title="Recovery file">
    <p>Store it away from this server, and check it with <code>muster recover FILE --dry-run</code>.</p>
    <CodeView text={recoveryFile} name="muster-recovery.txt" numbers={false} />
    <button type="button" class="button" onclick={() => (recoveryFile = null)}>Done</button>
  </Notice>
{/if}
<div class="fields">
  <ActButton why={role} onclick={() => (form = { ...EMPTY })}>Add S3 target</ActButton>
  {#if !role}<ActButton onclick={() => (exporting = true)}>Export backup key</ActButton>{/if}
  {#if !role && targets.some(({ offsite }) => offsite)}<ActButton onclick={() => (confirmingFile = true)}>Export recovery file</ActButton>{/if}
</div>

{#if form}
  {@const target = form}
  <ConfirmDialog title="Add an S3 target" action={targets.some(({ name }) => name === target.name) ? 'Replace target' : 'Save target'} act={() => save(target)} onclose={() => (form = null)}>
    <div class="form">
      <label>Name <input class="field" required bind:value={target.name} /></label>
      <label>Bucket and prefix <input class="field" required placeholder="s3://backups/muster" bind:value={target.location} /></label>
      <label>Endpoint <input class="field" type="url" placeholder="defaults to AWS" bind:value={target.endpoint} /></label>
      <label>Region <input class="field" placeholder="us-east-1" bind:value={target.region} /></label>
      <label>Access key ID <input class="field" required autocomplete="off" bind:value={target.access_key_id} /></label>
      <label>Secret access key <input class="field" type="password" required autocomplete="new-password" bind:value={target.secret_access_key} /></label>
      <label>CA certificate (PEM, optional) <textarea class="field mono" rows="2" bind:value={target.ca_pem}></textarea></label>
      <p class="muted">The server writes, reads and deletes a test object before it saves the target.</p>
    </div>
  </ConfirmDialog>
{/if}
{#if scanning}
  {@const target = scanning}
  <ConfirmDialog title="Scan the target {target.name}?" action="Scan target" act={() => scan(target)} onclose={() => (scanning = null)}>
    <p>The server compares the target's files with its list of backups, and verifies those that are unknown or seem lost.</p>
  </ConfirmDialog>
{/if}
{#if removing}
  {@const target = removing}
  <ConfirmDialog title="Remove the target {target.name}?" action="Remove target" danger act={() => volumes.removeTarget(target).then(ondone)} onclose={() => (removing = null)}>
    <p>Its credentials are deleted from this server.</p>
  </ConfirmDialog>
{/if}
{#if exporting}
  <ConfirmDialog title="Export the backup key?" action="Show key" act={exportKey} onclose={() => (exporting = false)}>
    <p>With this age identity, backups can be decrypted without Muster. The export is recorded in the audit log.</p>
  </ConfirmDialog>
{/if}
{#if confirmingFile}
  <ConfirmDialog title="Export the recovery file?" action="Show file" act={exportRecoveryFile} onclose={() => (confirmingFile = false)}>
    <p>It brings back this server from the off-site target, and opens every backup and secret. The export is recorded in the audit log.</p>
  </ConfirmDialog>
{/if}

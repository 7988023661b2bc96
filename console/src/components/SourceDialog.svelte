<!-- Adds or edits a Git source. Empty credentials are not sent, so the server keeps them while the URL stays the same. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { CREATE } from '../lib/api';
  import { forgeFormOf, forgeOf } from '../lib/forge';
  import type { Schema } from '../lib/openapi';
  import { sources, type Source } from '../lib/sources';
  import { wordsOf } from '../lib/text';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import ForgeFields from './ForgeFields.svelte';
  import ManualLink from './ManualLink.svelte';

  const { source, onsaved, onclose }: { source: Source | null; onsaved: (saved: Schema['SavedSource']) => unknown; onclose: () => void } = $props();
  const stored = untrack(() => source?.settings);
  const version = untrack(() => (source ? source.etag : CREATE));
  const form = $state({
    url: '', branch: 'main', path: '', kind: 'project' as 'project' | 'configs', poll_seconds: 60, ...stored,
    name: untrack(() => source?.name ?? ''), files: stored?.files?.join(', ') ?? '', profiles: stored?.profiles?.join(', ') ?? '', token: '', ssh_key: '', new_hook_secret: false,
  });
  let forge = $state(untrack(() => forgeFormOf(source?.forge)));
  const storedPreviews = untrack(() => source?.previews);
  let domainText = $state(storedPreviews?.domain ?? '');
  const canPreview = $derived(form.kind === 'project' && !forge.isRemoved && Boolean(forge.token.trim() || source?.forge));
  const previewDomain = $derived(canPreview ? domainText.trim() : '');
  let previewData = $state(storedPreviews?.data ?? 'empty');
  let maskingJobText = $state(storedPreviews?.masking_job ?? '');
  const maskingJob = $derived(previewData === 'masked' ? maskingJobText.trim() : null);
  const isDataChanged = $derived(previewData !== (storedPreviews?.data ?? 'empty') || maskingJob !== (storedPreviews?.masking_job ?? null));
  const storedColumns = storedPreviews?.public_columns?.join(', ') ?? '';
  let columnsText = $state(storedColumns);
  const ssh = $derived(/^(ssh:|[^/:]+@)/.test(form.url));
  const kept = $derived(form.url === stored?.url ? 'unchanged' : '');

  /** The server replaces all preview settings at once, so a change carries the stored ones too. Null if unchanged. */
  function changedPreviews(): Schema['PreviewSettings'] | null {
    // Without a domain the data fields are hidden, and may be incomplete.
    const columns = columnsText !== storedColumns && { public_columns: wordsOf(columnsText) };
    if (previewDomain && (isDataChanged || columns)) return { ...storedPreviews, domain: previewDomain, data: previewData, masking_job: maskingJob, ...columns };
    if (previewDomain !== (storedPreviews?.domain ?? '')) return { ...storedPreviews, domain: previewDomain };
    return null;
  }

  async function save(): Promise<void> {
    const { name, token, ssh_key, new_hook_secret, project, files, profiles, username, ca, known_hosts, ...rest } = form;
    const ofKind = form.kind === 'project' && { project: project || null, files: wordsOf(files), profiles: wordsOf(profiles) };
    const settings = { ...rest, ...ofKind, ...(ssh ? { known_hosts } : { username: username || null, ca: ca || null }) };
    const credentials = ssh ? { ssh_key: ssh_key || null } : { token: token || null };
    const previews = changedPreviews();
    await onsaved(await sources.set(name.trim(), { settings, new_hook_secret, ...credentials, ...(previews && { previews }), ...forgeOf(forge, form.url, source) }, version));
  }
</script>

<ConfirmDialog title={source ? `Edit ${source.name}` : 'Add a Git source'} action="Save and sync" act={save} {onclose}>
  {#if !source}<label>Name <input class="field" required bind:value={form.name} autocomplete="off" autocapitalize="none" /></label>{/if}
  <label>Repository URL <input class="field" required bind:value={form.url} placeholder="https://git.example.net/acme/shop.git" autocapitalize="none" spellcheck="false" /></label>
  <label>Branch <input class="field" required bind:value={form.branch} autocapitalize="none" /></label>
  <label>Directory <input class="field" bind:value={form.path} placeholder="the repository's root" autocapitalize="none" /></label>
  <label>Contents <select class="field" bind:value={form.kind}><option value="project">A Compose project</option><option value="configs">Agent configurations (muster.yaml)</option></select></label>
  {#if ssh}
    <label>Private deploy key <textarea class="field mono" rows="2" bind:value={form.ssh_key} data-secret placeholder={kept} spellcheck="false"></textarea></label>
    <label>Host keys (known_hosts) <textarea class="field mono" rows="2" required bind:value={form.known_hosts} spellcheck="false"></textarea></label>
  {:else}<label>Access token <input class="field" type="password" bind:value={form.token} placeholder={kept || 'none for a public repository'} autocomplete="new-password" /></label>{/if}
  <ForgeFields bind:form={forge} url={form.url} {source} />
  {#if canPreview}
    <label>Domain of previews <input class="field" bind:value={domainText} placeholder={'pr-{number}.preview.example.com'} autocapitalize="none" spellcheck="false" /></label>
    <p class="muted small">Each pull request runs at this domain. Leave it empty for no previews. <ManualLink to="guide/pull-requests" /></p>
  {:else if form.kind === 'project'}
    <p class="muted small">With a forge token, each pull request can get a preview. <ManualLink to="guide/pull-requests" /></p>
  {/if}
  {#if previewDomain}
    <label>
      Data of previews
      <select class="field" bind:value={previewData}>
        <option value="empty">Empty</option>
        <option value="masked">Masked copy of production</option>
        <option value="unmasked">Unmasked copy of production</option>
      </select>
    </label>
    {#if previewData === 'masked'}
      <label>Masking job <input class="field" required pattern="\s*[^\/\s]+\/[^\/\s]+\s*" title="SERVICE/JOB, such as web/mask" bind:value={maskingJobText} placeholder="SERVICE/JOB" autocapitalize="none" spellcheck="false" /></label>
      <label>Public columns <input class="field" bind:value={columnsText} placeholder="TABLE.COLUMN, …" autocapitalize="none" spellcheck="false" /></label>
      <p class="muted small">A copy fails if any other column still has private values. <ManualLink to="guide/masking" /></p>
    {/if}
    <p class="muted small">
      Only PostgreSQL, MySQL, MariaDB and MongoDB databases are copied. Forks never get data.
      {#if storedPreviews && isDataChanged}<strong>This change resets every preview.</strong>{/if}
    </p>
  {/if}
  <details>
    <summary>More settings</summary>
    <div class="form">
      {#if form.kind === 'project'}
        <label>Project <input class="field" bind:value={form.project} placeholder="the source's name" autocapitalize="none" /></label>
        <label>Compose files <input class="field" bind:value={form.files} placeholder="compose.yaml" autocapitalize="none" /></label>
        <label>Profiles <input class="field" bind:value={form.profiles} autocapitalize="none" /></label>
      {/if}
      <label>Poll interval in seconds; 0 for none <input class="field" type="number" min="0" required bind:value={form.poll_seconds} /></label>
      {#if !ssh}
        <label>User of the token <input class="field" bind:value={form.username} placeholder="git" autocomplete="off" autocapitalize="none" /></label>
        <label>CA certificate of a private server (PEM) <textarea class="field mono" rows="1" bind:value={form.ca} spellcheck="false"></textarea></label>
      {/if}
      {#if source}<label><input type="checkbox" bind:checked={form.new_hook_secret} /> Replace the secret of the push webhook</label>{/if}
    </div>
  </details>
  <p>The tip of the branch is deployed {forge.waitForCi && !forge.isRemoved ? 'once its checks have passed' : 'now'}. Whoever can push to it can deploy.</p>
  {#if storedPreviews && !previewDomain}<p><strong>This turns previews off, and deletes them with their data.</strong></p>{/if}
</ConfirmDialog>

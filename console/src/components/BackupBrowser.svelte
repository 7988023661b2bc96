<!-- The files of a backup, one directory at a time. Each can be downloaded or put back. -->
<script lang="ts">
  import { backupData, type BackupEntry, type FileRestore } from '../lib/backup-data';
  import { planOf } from '../lib/plans';
  import { shellQuote } from '../lib/shell';
  import { Submission } from '../lib/submission.svelte';
  import { bytes, visible } from '../lib/text';
  import { absolute } from '../lib/time';
  import type { Backup } from '../lib/volumes';
  import Dialog from './Dialog.svelte';
  import Fault from './Fault.svelte';
  import FileRestoreStatus from './FileRestoreStatus.svelte';
  import PlanDialog from './PlanDialog.svelte';

  const { backup, ondone, onclose }: { backup: Backup; ondone: () => void; onclose: () => void } = $props();
  /** The directories from the top down to the one that is shown. */
  let trail = $state.raw<string[]>([]);
  let entries = $state.raw<BackupEntry[] | null>(null);
  let next = $state('');
  let restoring = $state.raw<BackupEntry | null>(null);
  let started = $state.raw<FileRestore | null>(null);
  const reading = new Submission();
  const directory = $derived(trail.at(-1) ?? '');
  const nameOf = (path: string): string => visible(path.slice(path.lastIndexOf('/') + 1));

  function show(wanted: string[], after = ''): void {
    void reading.run(async () => {
      const page = await backupData.files(backup.id, wanted.at(-1) ?? '', after);
      entries = [...(after ? (entries ?? []) : []), ...page.items];
      trail = wanted;
      next = page.next ?? '';
    });
  }
  show([]);
</script>

<Dialog title="Files of {backup.project}/{backup.volume}" {onclose}>
  <div class="form small">
    <p class="muted">As they were at {absolute(backup.created_at)}. The audit log records each download.</p>
    {#if started}{#key started.id}<FileRestoreStatus {started} {ondone} />{/key}{/if}
    <nav aria-label="Directory">
      <button type="button" class="button plain" onclick={() => show([])}>{visible(backup.volume)}</button>
      {#each trail as path, at (path)}/ <button type="button" class="button plain" onclick={() => show(trail.slice(0, at + 1))}><bdi>{nameOf(path)}</bdi></button>{/each}
    </nav>
    <Fault what="Could not read this backup" error={reading.error}>
      {#if !entries}<button type="button" class="button" onclick={() => show([])}>Try again</button>{/if}
    </Fault>
    {#if reading.busy}<p class="muted" role="status">Reading…</p>{:else if entries?.length === 0}<p class="muted">This directory is empty.</p>{/if}
    <ul aria-label="Files">
      {#each entries ?? [] as entry (entry.path)}
        {@const name = nameOf(entry.path)}
        <li>
          <span>
            {#if entry.kind === 'directory'}<button type="button" class="button plain" onclick={() => show([...trail, entry.path])}><bdi>{name}</bdi>/</button>
            {:else}<bdi>{name}</bdi>{#if entry.link_target}&nbsp;→ <bdi>{visible(entry.link_target)}</bdi>{/if}{/if}
            <span class="detail">{entry.kind === 'file' ? `${bytes(entry.size_bytes)}, ` : ''}{absolute(entry.modified_at)}</span>
          </span>
          {#if entry.kind === 'file' || entry.kind === 'directory'}<a class="button plain" href={backupData.downloadUrl(backup.id, entry.path)} download aria-label="Download {name}">Download</a>{/if}
          <button type="button" class="button plain" aria-label="Restore {name}" onclick={() => (restoring = entry)}>Restore</button>
        </li>
      {/each}
    </ul>
    <p class="actions">
      {#if next}<button type="button" class="button" onclick={() => show(trail, next)}>Show more</button>{/if}
      {#if entries}<a class="button" href={backupData.downloadUrl(backup.id, directory)} download>Download this directory</a>{/if}
    </p>
  </div>
</Dialog>

{#if restoring}
  {@const request = { backup: backup.id, path: restoring.path }}
  <PlanDialog request={planOf('/file-restores', request)} title="Restore {nameOf(request.path)}?" action="Restore" danger
    command="muster backups restore-file {backup.id} {shellQuote(request.path)}"
    act={async () => (started = await backupData.restoreFile(request))} onclose={() => (restoring = null)} />
{/if}

<style>
  ul { max-height: 50vh; margin: 0; padding: 0; overflow-y: auto; list-style: none; }
  li { display: flex; align-items: center; gap: var(--u2); padding: var(--u2) 0; border-top: 1px solid var(--line); }
  li > span { flex: 1; min-width: 0; }
  li > span button { gap: 0; height: auto; text-align: left; white-space: normal; }
</style>

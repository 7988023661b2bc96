<!-- The files of a draft as tabs: open one, rename it, add one, remove one. -->
<script lang="ts">
  import { fileLabel, type DraftFile, type Problem } from '../lib/configs';
  import { nameFault } from '../lib/drafts';
  import { visible } from '../lib/text';

  interface Props {
    files: DraftFile[];
    open: number;
    problems: Problem[];
    onopen: (at: number) => void;
    onchange: (files: DraftFile[]) => void;
  }
  const { files, open, problems, onopen, onchange }: Props = $props();
  const id = $props.id();
  const fault = $derived(nameFault(files, open));
  const faulty = (name: string): boolean => problems.some((one) => one.file === name && one.severity === 'error');
  let removing = $state(false);

  function add(): void {
    const taken = new Set(files.map((file) => file.name));
    let number = files.length + 1;
    while (taken.has(`file-${number}.yaml`)) number += 1;
    onchange([...files.map((file) => (file.name === '' ? { ...file, name: 'collector.yaml' } : file)), { name: `file-${number}.yaml`, body: '' }]);
    onopen(files.length);
  }

  function rename(event: Event): void {
    const name = (event.currentTarget as HTMLInputElement).value.trim();
    onchange(files.map((file, at) => (at === open ? { ...file, name } : file)));
  }

  function remove(): void {
    // A file with text in it is asked for twice; undo would have to reach over tabs.
    if (files[open]?.body.trim() && !removing) return void (removing = true);
    removing = false;
    onchange(files.filter((_, at) => at !== open));
    onopen(Math.max(0, open - 1));
  }
</script>

<div class="bar">
  <ul aria-label="Files">
    {#each files as file, at (at)}
      <li><button type="button" aria-pressed={at === open} onclick={() => ((removing = false), onopen(at))}><bdi>{visible(fileLabel(file.name))}</bdi>{#if faulty(file.name)}<span class="faulty" title="has errors"> !</span>{/if}</button></li>
    {/each}
  </ul>
  <button type="button" class="button plain" onclick={add} disabled={files.length >= 64}>Add file</button>
</div>
<div class="name">
  <label for="{id}-name">File name</label>
  <input class="field mono" id="{id}-name" value={files[open]?.name ?? ''} oninput={rename} placeholder="unnamed" autocomplete="off" spellcheck="false" autocapitalize="none" aria-invalid={fault ? 'true' : undefined} aria-describedby={fault ? `${id}-fault` : undefined} />
  {#if files.length > 1}<button type="button" class="button plain" onclick={remove}>{removing ? 'Confirm file removal' : 'Remove this file'}</button>{/if}
  {#if fault}<span class="fault" id="{id}-fault">{fault}</span>{/if}
</div>

<style>
  .bar { display: flex; flex-wrap: wrap; align-items: center; border-bottom: 1px solid var(--line); }
  ul { display: flex; flex-wrap: wrap; }
  li button { height: var(--u8); padding: 0 var(--u3); border: 0; border-bottom: 2px solid transparent; background: none; color: var(--text-muted); cursor: pointer; }
  li button[aria-pressed='true'] { color: var(--text); border-color: var(--accent); font-weight: 600; }
  .faulty { color: var(--bad); font-weight: 600; }
  .name { display: flex; flex-wrap: wrap; align-items: center; gap: var(--u2); padding: var(--u2) 0; font-size: var(--size); }
  .name input { flex: 0 1 320px; }
  @media (max-width: 480px) {
    .name input { flex: 1 0 100%; }
  }
  .fault { color: var(--bad); }
</style>

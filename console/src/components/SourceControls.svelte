<!-- The buttons with which an operator decides which commit a Git source runs. -->
<script lang="ts">
  import { shellQuote } from '../lib/shell';
  import { sources, type Source } from '../lib/sources';
  import ConfirmButton from './ConfirmButton.svelte';

  const { source, look, onchange }: { source: Source; look?: 'plain'; onchange: () => void } = $props();
  const { name, pause, staging_of: production, synced_commit: synced, newest_commit: newest } = $derived(source);
  let commit = $state('');
  let build = $state(false);
</script>

<ConfirmButton
  label="Pause" name="Pause {name}" {look} offered={!pause} title="Pause {name}?" action="Pause source"
  command="muster sources pause {shellQuote(name)}" act={() => sources.pause(name).finally(onchange)}>
  <p>No commit deploys until you resume the source. A deployment that has started goes on, and so do previews.</p>
</ConfirmButton>
<ConfirmButton
  label="Resume" name="Resume {name}" {look} offered={Boolean(pause)} title="Resume {name}?" action="Resume source"
  command="muster sources resume {shellQuote(name)}" act={() => sources.resume(name).finally(onchange)}>
  <p>The source follows its branch again, and deploys what was pushed meanwhile. A commit that was rolled back stays so.</p>
</ConfirmButton>
<ConfirmButton
  label="Choose commit" name="Choose commit for {name}" {look} title="Deploy one commit to {name}" action="Deploy and pause"
  command="muster sources deploy {shellQuote(name)} {shellQuote(commit.trim() || 'COMMIT')}" act={() => sources.deploy(name, commit.trim()).finally(onchange)}>
  <label>Commit ID <input class="field mono" bind:value={commit} required minlength="7" autocomplete="off" spellcheck="false" /></label>
  <p class="muted">It must be on the source's branch. The source then stays at this commit until you resume it.</p>
</ConfirmButton>
<ConfirmButton
  label="Promote" name="Promote {name}" {look} offered={Boolean(production && synced)} title="Promote {name} to {production}?" action="Promote commit"
  command="muster sources promote {shellQuote(name)}{build ? ' --build' : ''}" item={synced ?? ''} act={(shown) => sources.promote(name, shown, build).finally(onchange)}>
  <p>{production} gets commit <code>{synced?.slice(0, 8)}</code> with the images that run here, and keeps its own variables and data. It stays at this commit until you promote another, or resume it.</p>
  <label><input type="checkbox" bind:checked={build} /> Build new images, because production has other build arguments</label>
</ConfirmButton>
<ConfirmButton
  label="Deploy newest" name="Deploy newest commit of {name}" {look} offered={Boolean(newest && !pause && source.forge?.wait_for_ci)} title="Deploy the tip of the branch?" action="Deploy without CI" danger
  command="muster sources approve {shellQuote(name)} --commit {newest}" item={newest ?? ''} act={(shown) => sources.approve(name, shown).finally(onchange)}>
  <p>Commit <code>{newest?.slice(0, 8)}</code> has not passed CI.</p>
</ConfirmButton>

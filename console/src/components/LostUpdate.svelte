<!-- Somebody saved a revision while this draft was written: both are shown, and what each choice does is said. -->
<script lang="ts">
  import { configs, type Diff, type DraftFile, type RevisionSummary } from '../lib/configs';
  import { number, oneLine } from '../lib/text';
  import Age from './Age.svelte';
  import ChangeList from './ChangeList.svelte';
  import DiffView from './DiffView.svelte';

  interface Props {
    name: string;
    basedOn: number;
    /** The revision that was saved meanwhile. */
    latest: Pick<RevisionSummary, 'number' | 'author' | 'message' | 'created_at'> & { files: DraftFile[] };
    mine: DraftFile[];
    onkeep: () => void;
    ondrop: () => void;
  }
  const { name, basedOn, latest, mine, onkeep, ondrop }: Props = $props();
  let theirs = $state.raw<Diff | null>(null);
  let ours = $state.raw<Diff | null>(null);

  $effect(() => {
    void configs.diff(name, basedOn, latest.number).then((diff) => (theirs = diff), () => {});
    void configs.diffFiles(latest.files, mine).then((diff) => (ours = diff), () => {});
  });
</script>

<section aria-labelledby="lost-update">
  <h2 id="lost-update">Revision {number(latest.number)} was saved by {oneLine(latest.author)} while you were editing revision {number(basedOn)}.</h2>
  <p class="muted">{latest.message ? `“${oneLine(latest.message)}”, ` : ''}<Age time={latest.created_at} />. Your draft is intact, and their revision stays in the history.</p>
  <div class="both">
    <div>
      <h3>Their changes</h3>
      {#if theirs}<ChangeList changes={theirs.changes} /><DiffView diff={theirs} label="Their changes to" />{:else}<p class="muted">Loading</p>{/if}
    </div>
    <div>
      <h3>Your draft compared with their revision</h3>
      {#if ours}<ChangeList changes={ours.changes} /><DiffView diff={ours} label="Your changes to" none="Your draft is the same as their revision." />{:else}<p class="muted">Loading</p>{/if}
    </div>
  </div>
  <div class="actions">
    <button type="button" class="button primary" onclick={onkeep}>Keep my draft as revision {latest.number + 1}</button>
    <button type="button" class="button" onclick={ondrop}>Discard my draft and edit revision {latest.number}</button>
  </div>
  <p class="muted small">To merge, copy their changes into your draft below, then keep your draft.</p>
</section>

<style>
  section { display: grid; gap: var(--u2); padding: var(--u3); border-left: 3px solid var(--warn); background: var(--warn-bg); min-width: 0; }
  .both { display: grid; grid-template-columns: repeat(2, minmax(0, 1fr)); gap: var(--u4); }
  .both > div { min-width: 0; padding: var(--u2) var(--u3); background: var(--bg); border-radius: var(--radius); display: grid; gap: var(--u2); align-content: start; }
  @media (max-width: 900px) {
    .both { grid-template-columns: minmax(0, 1fr); }
  }
</style>

<!-- Every form: it sends once, shows a refusal beside the input, and keeps that input through a reload. -->
<script lang="ts">
  import { untrack, type ComponentProps, type Snippet } from 'svelte';
  import { FormDraft } from '../lib/form-draft.svelte';
  import { Submission } from '../lib/submission.svelte';
  import { oneLine } from '../lib/text';
  import ActButton from './ActButton.svelte';
  import { enclosingDialog } from './Dialog.svelte';
  import Fault from './Fault.svelte';
  import Notice from './Notice.svelte';

  interface Props extends Pick<ComponentProps<typeof ActButton>, 'why' | 'look'> {
    /** Names its draft, and is unique on the page. Null for a page that keeps its own. */
    name: string | null;
    /** The label of the submit button. */
    action: string;
    act: () => unknown;
    /** The title of a failure: "Could not save". */
    what?: string;
    /** Outside a dialog: what to do if someone else has changed the object. */
    advice?: string;
    /** Puts the fields side by side. */
    row?: boolean;
    /** For a page with further buttons that send the form. */
    submission?: Submission;
    ondone?: () => void;
    children: Snippet;
    /** Follows the submit button. */
    more?: Snippet;
  }
  const { name, action, act, what = 'Action failed', advice, why = null, look = '', row = false, submission = new Submission(), ondone, children, more }: Props = $props();
  const draft = untrack(() => (name === null ? null : new FormDraft(name)));
  const dialog = enclosingDialog();
  const isConflict = $derived(Boolean(dialog && draft?.isEdited && submission.error?.isStale));
  const closeAdvice = $derived(`Nothing was changed. Close this dialog to see their version.${isConflict ? ' When you open it again, your edits return, except secrets.' : ''}`);

  $effect(() => dialog?.add({
    isUnsent: () => submission.busy || Boolean(draft?.isEdited),
    // After a conflict, closing is how the user gets to the other version.
    discard: () => isConflict || draft?.drop(),
  }));

  async function submit(event: SubmitEvent): Promise<void> {
    event.preventDefault();
    if (why !== null || !(await submission.run(act))) return;
    draft?.drop();
    ondone?.();
  }

  /** A fast server answers between the two clicks of a double click. */
  function ignoreRepeat(event: MouseEvent): void {
    if (event.detail > 1 && (event.target as Element).closest('[type=submit]')) event.preventDefault();
  }
</script>

<svelte:window onbeforeunload={(event) => draft?.isKept === false && event.preventDefault()} />

<form class={row ? 'fields' : 'form small'} onsubmit={submit} onclickcapture={ignoreRepeat} {@attach (form) => untrack(() => draft?.follow(form))}>
  {#if draft?.isRestored}
    <Notice tone={draft.replaced.length > 0 ? 'warn' : 'info'} title="Restored your unsent input.">
      {#each draft.replaced as { label, value }, at (at)}<p>It replaces a newer value of “{label}”: <bdi>{oneLine(value, 400) || 'empty'}</bdi></p>{/each}
      <button type="button" class="button" onclick={() => draft.revert()}>Discard</button>
    </Notice>
  {/if}
  {@render children()}
  <Fault {what} error={submission.error} advice={dialog ? closeAdvice : advice} />
  <div class="actions"><ActButton submit {look} {why} busy={submission.busy}>{action}</ActButton>{@render more?.()}</div>
</form>

<style>
  .fields > :global(.notice) { flex-basis: 100%; }
  .fields > :global(.notice[role='alert']) { order: 1; }
</style>

<!-- Has one agent run its Collector's validation on a draft. Nothing is applied, and the verdict holds only for that text. -->
<script lang="ts">
  import { configs, type DraftFile } from '../lib/configs';
  import type { Schema } from '../lib/openapi';
  import { session } from '../lib/session.svelte';
  import { Submission } from '../lib/submission.svelte';
  import { oneLine, visible } from '../lib/text';
  import ActButton from './ActButton.svelte';
  import Fault from './Fault.svelte';
  import Notice from './Notice.svelte';

  interface Props {
    files: DraftFile[];
    /** The agents that the draft is meant for. */
    selector: string;
    onverdict: (files: DraftFile[], error: string) => void;
  }
  const { files, selector, onverdict }: Props = $props();
  let typed = $state<string | null>(null);
  const validation = new Submission();
  let verdict = $state.raw<(Schema['Validation'] & { files: DraftFile[] }) | null>(null);
  const chosen = $derived(typed ?? selector);
  const hasSecrets = $derived(files.some(({ body }) => body.includes('${secret:')));
  const why = $derived(session.whyNot('operator') ?? (hasSecrets && chosen.trim() === '' ? 'The agent receives the secrets that the draft references; enter a selector.' : null));

  const validate = () => validation.run(async () => {
    const asked = files;
    verdict = null;
    verdict = { ...(await configs.validateOn(chosen.trim(), asked)), files: asked };
    onverdict(asked, verdict.error ?? '');
  });

  /** The field is inside the form that saves the draft. */
  function pressed(event: KeyboardEvent): void {
    if (event.key !== 'Enter') return;
    event.preventDefault();
    if (!why) void validate();
  }
</script>

<div class="actions">
  <input class="field mono" aria-label="Selector of the validating agent" placeholder="any agent, or a selector" value={chosen} oninput={(event) => (typed = event.currentTarget.value)} onkeydown={pressed} spellcheck="false" />
  <ActButton {why} busy={validation.busy} onclick={validate}>Validate on an agent</ActButton>
</div>
<Fault what="Could not validate" error={validation.error} />
{#if verdict?.files === files}
  {@const where = `The agent on ${oneLine(verdict.host ?? verdict.instance_uid, 80)}`}
  <Notice tone={verdict.valid ? 'info' : 'bad'} title="{where} {verdict.valid ? 'accepts' : 'rejects'} this configuration.">{#if verdict.error}<pre>{visible(verdict.error)}</pre>{/if}</Notice>
{/if}

<style>
  input { flex: 0 1 260px; }
  pre { white-space: pre-wrap; }
</style>

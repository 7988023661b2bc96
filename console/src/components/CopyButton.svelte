<!-- Copies a text. Without a secure context browsers give no clipboard; then the text is selected to copy by hand. -->
<script lang="ts">
  interface Props {
    text: string;
    /** What is copied, for those who hear the button instead of seeing it. */
    what: string;
  }
  const { text, what }: Props = $props();
  let said = $state('Copy');
  let timer: ReturnType<typeof setTimeout> | undefined;

  async function copy(): Promise<void> {
    said = (await written(text)) ? 'Copied' : 'Copy failed';
    clearTimeout(timer);
    timer = setTimeout(() => (said = 'Copy'), 2000);
  }

  async function written(value: string): Promise<boolean> {
    try {
      await navigator.clipboard.writeText(value);
      return true;
    } catch {
      return copiedBySelection(value);
    }
  }

  /** The old way, for consoles that are reached over plain HTTP. */
  function copiedBySelection(value: string): boolean {
    const area = document.createElement('textarea');
    area.value = value;
    area.className = 'visually-hidden';
    document.body.append(area);
    area.select();
    const done = document.execCommand?.('copy') ?? false;
    area.remove();
    return done;
  }
</script>

<button type="button" class="button copy" onclick={copy} aria-label="{said} {what}"><span aria-live="polite">{said}</span></button>

<style>
  .copy { height: 24px; padding: 0 var(--u2); font-size: var(--size-small); }
</style>

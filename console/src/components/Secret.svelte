<!-- A secret that was just made. It is on the screen this once; nobody can show it again. -->
<script lang="ts">
  import CodeView from './CodeView.svelte';
  import Notice from './Notice.svelte';

  const { title, text, name, advice = 'Copy it and store it securely.', onclose }: { title: string; text: string; name: string; advice?: string; onclose: () => void } = $props();
</script>

<Notice tone="warn" {title}>
  <p>It is shown only once. {advice}</p>
  <CodeView {text} {name} numbers={false} />
  <button type="button" class="button" onclick={onclose}>Done</button>
</Notice>

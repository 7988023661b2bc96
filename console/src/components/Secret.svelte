<!-- A secret that was just made. It is on the screen this once; nobody can show it again. -->
<script lang="ts">
  import CodeView from './CodeView.svelte';
  import Notice from './Notice.svelte';

  const { title, text, name, onclose }: { title: string; text: string; name: string; onclose: () => void } = $props();
</script>

<Notice tone="warn" {title}>
  <p>It is shown only once. Copy it and store it securely.</p>
  <CodeView {text} {name} numbers={false} />
  <button type="button" class="button" onclick={onclose}>Done</button>
</Notice>

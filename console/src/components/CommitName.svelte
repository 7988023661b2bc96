<!-- A commit's subject and short hash. -->
<script lang="ts">
  import { oneLine } from '../lib/text';

  const { id, subject }: { id: string; subject?: string | null } = $props();
</script>

<bdi>{oneLine(subject ?? '', 120)}</bdi> <code class="muted" title={id}>{id.slice(0, 8)}</code>

<!-- A page's heading, with a one-line status summary below it. -->
<script lang="ts">
  const { title, summary = null }: { title: string; summary?: string | null } = $props();
</script>

<hgroup>
  <h1><bdi>{title}</bdi></h1>
  <p>{summary}</p>
</hgroup>

<style>
  /* Reserve the line, so that the page does not shift when the summary loads. */
  p { min-height: 20px; margin-top: var(--u1); overflow-wrap: anywhere; }
</style>

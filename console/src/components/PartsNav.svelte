<!-- Tabs of a section, project, service or agent, each a page with an address of its own. -->
<script lang="ts">
  interface Props {
    label: string;
    parts: { href: string; name: string; here?: boolean }[];
  }
  const { label, parts }: Props = $props();
</script>

<nav aria-label={label}>
  {#each parts as part (part.href)}<a href={part.href} aria-current={part.here ? 'page' : undefined}>{part.name}</a>{/each}
</nav>

<style>
  nav { display: flex; flex-wrap: wrap; gap: 0 20px; border-bottom: 1px solid var(--line); }
  a { display: flex; align-items: center; min-height: 38px; margin-bottom: -1px; border-bottom: 2px solid transparent; color: var(--text-muted); text-decoration: none; }
  a:hover { color: var(--text); text-decoration: none; }
  a[aria-current] { color: var(--text); border-color: var(--accent); font-weight: 600; }
</style>

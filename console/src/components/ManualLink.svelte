<!-- A link into the built-in manual. It opens a new tab, so that a form keeps what was typed. -->
<script lang="ts">
  import { router } from '../lib/router.svelte';

  interface Props {
    /** A section, such as "guide/backups#restore". Write it as a literal, so that manual.test.ts can check it. */
    to?: string;
    /** Without `to`: the failure to explain. Without either, the link explains the current page. */
    about?: { status: string } | { rule: string };
    label?: string;
  }
  const { to, about, label = 'Learn more' }: Props = $props();
</script>

<a href={to ? `/manual/${to}` : `/manual?${new URLSearchParams({ page: router.path, ...about })}`} target="_blank">{label}</a>

<style>
  a { white-space: nowrap; }
</style>

<!-- The main navigation: a sidebar on wide screens, and a panel behind the header's Menu button on narrow ones. -->
<script lang="ts">
  import { openTabs, sectionOf, SECTIONS } from '../lib/navigation';
  import type { Route } from '../lib/router.svelte';
  import Icon from './Icon.svelte';

  interface Props {
    page: Route['page'];
    /** Whether the panel is expanded. Wide screens always show the sidebar. */
    open: boolean;
    onnavigate: () => void;
  }
  const { page, open, onnavigate }: Props = $props();
  const groups = [...new Set(SECTIONS.map(({ group }) => group))];
</script>

<nav id="side-nav" aria-label="Pages" class:open>
  <div class="groups">
    {#each groups as group (group)}
      <div role="group" aria-label={group || undefined}>
        {#if group}<p aria-hidden="true">{group}</p>{/if}
        {#each SECTIONS.filter((section) => section.group === group && openTabs(section.tabs).length > 0) as section (section.label)}
          <a href={openTabs(section.tabs)[0]?.[0]} aria-current={section === sectionOf(page) ? 'page' : undefined} onclick={onnavigate}><Icon icon={section.icon} />{section.label}</a>
        {/each}
      </div>
    {/each}
  </div>
</nav>

<style>
  nav { grid-area: nav; }
  .groups { position: sticky; top: 0; display: grid; gap: var(--u4) var(--u2); max-height: 100dvh; overflow-y: auto; padding: var(--u1) var(--u3) var(--u3); }
  p { padding: 0 var(--u2) var(--u1); color: var(--text-muted); font-size: var(--size-small); font-weight: 500; }
  a { display: flex; align-items: center; gap: 10px; min-height: 34px; padding: 0 var(--u2); border-radius: var(--radius); color: var(--text); font-weight: 450; text-decoration: none; }
  a:not([aria-current]) :global(svg) { color: var(--text-muted); }
  a:hover { background: var(--line); text-decoration: none; }
  a[aria-current] { background: var(--bg); box-shadow: 0 0 0 1px var(--line), var(--shadow); color: var(--accent); font-weight: 600; }
  @media (max-width: 1023px) {
    nav:not(.open) { display: none; }
    .groups { position: static; grid-template-columns: repeat(auto-fill, minmax(152px, 1fr)); max-height: none; }
    a { min-height: 40px; }
  }
</style>

<!-- The main navigation: a sidebar on wide screens, and a panel behind the header's Menu button on narrow ones. -->
<script lang="ts">
  import type { Route } from '../lib/router.svelte';

  interface Props {
    page: Route['page'];
    /** Whether the panel is expanded. Wide screens always show the sidebar. */
    open: boolean;
    onnavigate: () => void;
  }
  interface Link {
    href: string;
    label: string;
    /** The routes on which this link is marked as current. */
    pages: Route['page'][];
  }
  const { page, open, onnavigate }: Props = $props();

  const GROUPS: Record<string, Link[]> = {
    Fleet: [
      { href: '/agents', label: 'Agents', pages: ['agents', 'agent'] },
      { href: '/configs', label: 'Configurations', pages: ['configs', 'config', 'edit', 'revision', 'new-config'] },
      { href: '/assignments', label: 'Assignments', pages: ['assignments', 'assignment', 'new-assignment'] },
      { href: '/packages', label: 'Packages', pages: ['packages', 'package'] },
      { href: '/connections', label: 'Connection settings', pages: ['connections', 'connection'] },
      { href: '/certificates', label: 'Certificates', pages: ['certificates'] },
      { href: '/connect', label: 'Connect', pages: ['connect'] },
    ],
    Hosts: [
      { href: '/hosts', label: 'Hosts', pages: ['hosts', 'host', 'add-host', 'upgrades'] },
      { href: '/services', label: 'Services', pages: ['services', 'service', 'project', 'deploy', 'logs', 'terminal'] },
      { href: '/deployments', label: 'Deployments', pages: ['deployments', 'deployment'] },
      { href: '/builds', label: 'Builds', pages: ['builds'] },
      { href: '/images', label: 'Images', pages: ['images'] },
      { href: '/jobs', label: 'Jobs', pages: ['jobs'] },
      { href: '/volumes', label: 'Volumes', pages: ['volumes'] },
      { href: '/domains', label: 'Domains', pages: ['domains'] },
      { href: '/mesh', label: 'Mesh', pages: ['mesh'] },
    ],
    Administration: [
      { href: '/activity', label: 'Audit log', pages: ['activity'] },
      { href: '/settings', label: 'Settings', pages: ['settings'] },
    ],
  };
</script>

{#snippet link({ href, label, pages }: Link)}
  <a {href} aria-current={pages.includes(page) ? 'page' : undefined} onclick={onnavigate}>{label}</a>
{/snippet}

<nav id="side-nav" aria-label="Pages" class:open>
  <div class="groups">
    <div class="home">{@render link({ href: '/', label: 'Overview', pages: ['overview'] })}</div>
    {#each Object.entries(GROUPS) as [name, links] (name)}
      <div role="group" aria-labelledby="nav-{name}">
        <p id="nav-{name}">{name}</p>
        {#each links as one (one.href)}{@render link(one)}{/each}
      </div>
    {/each}
  </div>
</nav>

<style>
  nav { grid-area: nav; background: var(--bg-sunk); border-right: 1px solid var(--line); font-size: var(--size); }
  .groups { position: sticky; top: 0; display: grid; gap: var(--u4) var(--u2); max-height: 100dvh; overflow-y: auto; padding: var(--u3) var(--u2); }
  .home { grid-column: 1 / -1; }
  p { padding: 0 var(--u2) var(--u1); color: var(--text-muted); font-size: var(--size-small); font-weight: 600; letter-spacing: 0.04em; text-transform: uppercase; }
  a { display: flex; align-items: center; min-height: var(--row); padding: 0 var(--u2); border-radius: var(--radius); color: var(--text); text-decoration: none; }
  a:hover { background: var(--bg-hover); text-decoration: none; }
  a[aria-current] { background: var(--accent-bg); color: var(--accent); font-weight: 600; }
  @media (max-width: 1023px) {
    nav { border-right: 0; border-bottom: 1px solid var(--line); }
    nav:not(.open) { display: none; }
    .groups { position: static; grid-template-columns: repeat(auto-fill, minmax(152px, 1fr)); max-height: none; }
    a { min-height: 40px; }
  }
</style>

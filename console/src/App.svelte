<!-- The frame: asks who is signed in, picks the page for the address, and gives the keyboard its meaning. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import Header from './components/Header.svelte';
  import LazyPage, { type Load } from './components/LazyPage.svelte';
  import Notice from './components/Notice.svelte';
  import PartsNav from './components/PartsNav.svelte';
  import SideNav from './components/SideNav.svelte';
  import { fleet } from './lib/fleet.svelte';
  import { KeyReader, takesText, type KeyAction } from './lib/keys';
  import { currentInvite } from './lib/login-link';
  import { isOutOfScope, tabsOf } from './lib/navigation';
  import { followLink, parentOf, routeOf, router, type Route } from './lib/router.svelte';
  import { moveInTable } from './lib/row-focus';
  import { session } from './lib/session.svelte';
  import Overview from './pages/Overview.svelte';

  let help = $state(false);
  let palette = $state(false);
  let menuOpen = $state(false);
  const ACCOUNT = '/settings/account';
  const path = $derived(session.lacksSecondFactor ? ACCOUNT : router.path);
  const route = $derived(routeOf(path));
  const tabs = $derived(tabsOf(path, router.search));
  const isClosed = $derived(isOutOfScope(path));
  const reader = new KeyReader();
  /** Pages that are loaded when they are asked for, so that the first one is there quickly. */
  const lazy: Partial<Record<Route['page'], Load>> = {
    agents: () => import('./pages/Agents.svelte'),
    agent: () => import('./pages/Agent.svelte'),
    connect: () => import('./pages/Connect.svelte'),
    configs: () => import('./pages/Configs.svelte'),
    config: () => import('./pages/Config.svelte'),
    revision: () => import('./pages/Revision.svelte'),
    edit: () => import('./pages/ConfigEdit.svelte'),
    assignments: () => import('./pages/Assignments.svelte'),
    assignment: () => import('./pages/Assignment.svelte'),
    'new-assignment': () => import('./pages/AssignmentNew.svelte'),
    usage: () => import('./pages/Usage.svelte'),
    hosts: () => import('./pages/Hosts.svelte'),
    host: () => import('./pages/Host.svelte'),
    'add-host': () => import('./pages/HostAdd.svelte'),
    alerts: () => import('./pages/Alerts.svelte'),
    activity: () => import('./pages/Activity.svelte'),
    settings: () => import('./pages/Settings.svelte'),
    services: () => import('./pages/Services.svelte'),
    service: () => import('./pages/Service.svelte'),
    project: () => import('./pages/Project.svelte'),
    previews: () => import('./pages/Previews.svelte'),
    'new-project': () => import('./pages/NewProject.svelte'),
    deploy: () => import('./pages/Deploy.svelte'),
    deployments: () => import('./pages/Deployments.svelte'),
    deployment: () => import('./pages/Deployment.svelte'),
    logs: () => import('./pages/Logs.svelte'),
    secrets: () => import('./pages/Secrets.svelte'),
    packages: () => import('./pages/Packages.svelte'),
    package: () => import('./pages/Package.svelte'),
    connections: () => import('./pages/Connections.svelte'),
    connection: () => import('./pages/Connection.svelte'),
    certificates: () => import('./pages/Certificates.svelte'),
    domains: () => import('./pages/Domains.svelte'),
    builds: () => import('./pages/Builds.svelte'),
    jobs: () => import('./pages/Jobs.svelte'),
    task: () => import('./pages/Task.svelte'),
    images: () => import('./pages/Images.svelte'),
    volumes: () => import('./pages/Backups.svelte'),
    sources: () => import('./pages/Sources.svelte'),
    upgrades: () => import('./pages/Upgrades.svelte'),
    terminal: () => import('./pages/Terminal.svelte'),
    manual: () => import('./pages/Manual.svelte'),
    mesh: () => import('./pages/Mesh.svelte'),
    'new-config': () => import('./pages/ConfigNew.svelte'),
  };
  const loadMissing = () => import('./pages/Missing.svelte');

  void session.ask();

  $effect(() => (session.phase === 'in' && !session.lacksSecondFactor ? fleet.follow() : undefined));
  // The page then stays, with its recovery codes, once the second factor is set up.
  $effect(() => {
    if (session.phase === 'in' && router.path !== path && !currentInvite()) router.go(path, true);
  });

  function pressed(event: KeyboardEvent): void {
    if (session.phase !== 'in' || help || event.defaultPrevented) return;
    if (event.key === 'k' && (event.ctrlKey || event.metaKey)) {
      event.preventDefault();
      palette = true;
    }
    if (palette) return;
    const modified = event.ctrlKey || event.metaKey || event.altKey;
    // The editor has a root of its own, from outside of which the target is only its frame.
    const target = event.composedPath()[0] ?? event.target;
    const action = reader.read({ key: event.key, modified, typing: takesText(target), at: event.timeStamp });
    if (action && act(action, target)) event.preventDefault();
  }

  /** Returns whether the key was used up. */
  function act(action: KeyAction, target: EventTarget | null): boolean {
    if (action === 'help') return (help = true);
    if (action === 'search') return focusSearch();
    if (action === 'escape') return closeMenu() || escape(target);
    return action.startsWith('/') ? go(action) : moveInTable(action);
  }

  /** Returns whether the menu was open. Moves focus to its button, because the focused link is about to be hidden. */
  function closeMenu(): boolean {
    if (!menuOpen) return false;
    menuOpen = false;
    document.getElementById('menu-button')?.focus();
    return true;
  }

  function focusSearch(): boolean {
    if (focusBox()) return true;
    // The list of agents has a box, and may still be on its way.
    const watch = new MutationObserver(() => (router.path !== '/agents' || focusBox()) && watch.disconnect());
    watch.observe(document.body, { childList: true, subtree: true });
    return go('/agents');
  }

  function focusBox(): boolean {
    const box = document.querySelector<HTMLInputElement>('[data-search]');
    box?.focus();
    box?.select();
    return box !== null;
  }

  function escape(target: EventTarget | null): boolean {
    if (document.querySelector('dialog[open]')) return false;
    if (target instanceof HTMLInputElement && takesText(target)) {
      // Only a filter is cleared. In a form an empty field has a meaning: an empty selector is every agent.
      if (target.value !== '' && target.closest('[data-search], [type=search], [role=search]')) {
        target.value = '';
        target.dispatchEvent(new Event('input', { bubbles: true }));
        target.dispatchEvent(new Event('change', { bubbles: true }));
      } else target.blur();
      return true;
    }
    const up = parentOf(route);
    return up !== null && !takesText(target) && go(up);
  }

  function go(href: string): boolean {
    router.go(href);
    return true;
  }
</script>

<svelte:window onkeydown={pressed} />
<svelte:document onclick={followLink} />

{#if session.phase === 'in' && !currentInvite()}
  <a class="skip" href="#main">Skip to content</a>
  <div class="shell">
    <Header {menuOpen} onmenu={() => (menuOpen = !menuOpen)} onhelp={() => (help = true)} onsearch={() => (palette = true)} />
    <SideNav page={route.page} open={menuOpen} onnavigate={closeMenu} />
    <main id="main" tabindex="-1">
      {#if tabs}<div class="tabs"><PartsNav {...tabs} /></div>{/if}
      {#if route.page === 'overview'}<Overview />
      {:else}
        {#key JSON.stringify([route, isClosed])}
          <!-- A page that was left may still be loading, and must not see the next page's parameters. -->
          {@const props = untrack(() => route)}
          <LazyPage load={(!isClosed && lazy[route.page]) || loadMissing} {props} />
        {/key}
      {/if}
    </main>
  </div>
  {#if help}<LazyPage load={() => import('./components/KeyHelp.svelte')} props={{ onclose: () => (help = false) }} />{/if}
  {#if palette}<LazyPage load={() => import('./components/CommandPalette.svelte')} props={{ onclose: () => (palette = false) }} />{/if}
{:else if session.phase === 'out' || session.phase === 'in'}
  <LazyPage load={() => import('./pages/SignIn.svelte')} props={{}} />
{:else if session.phase === 'unreachable'}
  <main>
    <h1>Server unreachable</h1>
    <Notice tone="bad" title="Muster cannot be reached at this address.">
      Is <code>muster server</code> running, and is the network up?
      <button type="button" class="button" onclick={() => session.ask()}>Try again</button>
    </Notice>
  </main>
{/if}

<style>
  .shell { display: grid; grid-template: 'header header' auto 'nav main' 1fr / 200px minmax(0, 1fr); min-height: 100dvh; background: var(--bg-page); }
  .tabs { margin: calc(-1 * var(--u4)) 0 var(--u6); }
  main { grid-area: main; padding: var(--u6) max(var(--u8), 50vw - 900px) var(--u8); outline: none; }
  .shell main { margin: 0 var(--u2) var(--u2) 0; border-radius: var(--radius-panel); background: var(--bg); box-shadow: 0 0 0 1px var(--line), var(--shadow); }
  .skip { position: absolute; left: -9999px; }
  .skip:focus { left: var(--u2); top: var(--u2); background: var(--bg); padding: var(--u1) var(--u2); z-index: 1; }
  .button { margin-left: var(--u2); }
  @media (max-width: 1023px) {
    .shell { grid-template: 'header' auto 'nav' auto 'main' 1fr / minmax(0, 1fr); }
    .shell main { margin: 0; padding-inline: var(--u6); border-radius: var(--radius-panel) var(--radius-panel) 0 0; }
  }
  @media (max-width: 640px) {
    main, .shell main { padding: 20px var(--u3); }
  }
</style>

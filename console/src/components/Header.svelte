<!-- The bar on top of every page: search, live status, theme, sign out, and the Menu button on narrow screens. -->
<script lang="ts">
  import { BookOpen, Keyboard, LogOut, Monitor, Moon, Search, Sun } from 'lucide';
  import BrandMark from './BrandMark.svelte';
  import Icon from './Icon.svelte';
  import { clock } from '../lib/clock.svelte';
  import { live } from '../lib/live.svelte';
  import { router } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { Submission } from '../lib/submission.svelte';
  import { theme } from '../lib/theme.svelte';
  import { span } from '../lib/time';

  const { menuOpen, onmenu, onhelp, onsearch }: { menuOpen: boolean; onmenu: () => void; onhelp: () => void; onsearch: () => void } = $props();
  const signOut = new Submission();
  const THEMES = { system: Monitor, light: Sun, dark: Moon };
  const lostFor = $derived(live.lostAt === null ? null : span(clock.now - live.lostAt));
</script>

<header>
  <a class="brand" href="/"><BrandMark size={22} />Muster</a>
  <button type="button" class="button find" onclick={onsearch} aria-keyshortcuts="Control+K"><Icon icon={Search} /><span>Find anything</span><kbd aria-hidden="true">Ctrl K</kbd></button>
  <div class="right">
    <span class="live" role="status">
      {#if signOut.error}<span class="lost">could not sign out; try again</span>
      {:else if live.status === 'lost'}
        <span class="lost" title="Data may be stale. Reconnecting automatically.">not live{lostFor ? ` for ${lostFor}` : ''}, reconnecting</span>
      {:else if live.status === 'live'}<span class="muted on" title="Updates automatically">live</span>
      {:else if !session.lacksSecondFactor}<span class="muted">connecting</span>{/if}
    </span>
    <a class="button icon" href="/manual?{new URLSearchParams({ page: router.path })}" target="_blank" aria-label="Help for this page" title="Help for this page"><Icon icon={BookOpen} /></a>
    <button type="button" class="button icon" onclick={() => theme.next()} aria-label="Theme: {theme.choice}" title="Theme: {theme.choice}"><Icon icon={THEMES[theme.choice]} /></button>
    <button type="button" class="button icon keys" onclick={onhelp} aria-label="Keyboard shortcuts" title="Keyboard shortcuts"><Icon icon={Keyboard} /></button>
    <button type="button" class="button icon" onclick={() => signOut.run(() => session.signOut())} aria-label="Sign out" title="Sign out {session.user?.name ?? ''}"><Icon icon={LogOut} /></button>
    <button type="button" id="menu-button" class="button" aria-controls="side-nav" aria-expanded={menuOpen} onclick={onmenu}>Menu</button>
  </div>
</header>

<style>
  header {
    grid-area: header; display: flex; flex-wrap: wrap; align-items: center; gap: 0 var(--u4); min-height: 52px; padding: 0 var(--u4) 0 20px;
    font-size: var(--size);
  }
  .brand { display: inline-flex; align-items: center; gap: var(--u2); font-weight: 600; color: var(--text); font-size: 17px; letter-spacing: -0.02em; }
  .find { gap: var(--u2); width: 320px; border-color: var(--line); box-shadow: none; color: var(--text-muted); }
  kbd { margin-left: auto; font: var(--size-small) var(--font); }
  .icon { width: 32px; padding: 0; border-color: transparent; background: none; box-shadow: none; color: var(--text-muted); }
  .on::before { content: ''; display: inline-block; width: 7px; height: 7px; margin-right: 6px; border-radius: 50%; background: var(--ok-fill); }
  .brand, .brand:hover { text-decoration: none; }
  .right { display: flex; align-items: center; gap: var(--u1); margin-left: auto; min-height: 44px; }
  .live { margin-right: var(--u2); font-size: var(--size-small); }
  .lost { color: var(--bad); font-weight: 600; }
  @media (min-width: 1024px) {
    #menu-button { display: none; }
    .brand { width: 172px; }
  }
  @media (max-width: 720px) {
    header { gap: 0; padding: 0 var(--u3); }
    .brand { min-height: 36px; }
    .find { width: 32px; margin-left: var(--u2); padding: 0; }
    .find span { position: absolute; width: 1px; overflow: hidden; clip-path: inset(50%); }
    kbd { display: none; }
    .right { min-height: 36px; }
    .live { margin-right: 0; }
    /* A phone has no keys. */
    .right .keys { display: none; }
  }
</style>

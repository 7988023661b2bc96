<!-- The bar on top of every page: live status, theme, sign out, and the Menu button on narrow screens. -->
<script lang="ts">
  import BrandMark from './BrandMark.svelte';
  import { clock } from '../lib/clock.svelte';
  import { live } from '../lib/live.svelte';
  import { session } from '../lib/session.svelte';
  import { theme } from '../lib/theme.svelte';
  import { span } from '../lib/time';

  const { menuOpen, onmenu, onhelp }: { menuOpen: boolean; onmenu: () => void; onhelp: () => void } = $props();
  const lostFor = $derived(live.lostAt === null ? null : span(clock.now - live.lostAt));
</script>

<header>
  <a class="brand" href="/"><BrandMark size={18} />Muster</a>
  <div class="right">
    <span class="live" role="status">
      {#if live.status === 'lost'}
        <span class="lost" title="Data may be stale. Reconnecting automatically.">not live{lostFor ? ` for ${lostFor}` : ''}, reconnecting</span>
      {:else if live.status === 'live'}<span class="muted" title="Updates automatically">live</span>
      {:else}<span class="muted">connecting</span>{/if}
    </span>
    <button type="button" class="button plain" onclick={() => theme.next()} title="Switch between light, dark and system themes">Theme: {theme.choice}</button>
    <button type="button" class="button plain keys" onclick={onhelp} aria-label="Keyboard shortcuts" title="Keyboard shortcuts">?</button>
    <button type="button" class="button plain" onclick={() => session.signOut()} title="Signed in as {session.user?.name ?? ''}">Sign out</button>
    <button type="button" id="menu-button" class="button" aria-controls="side-nav" aria-expanded={menuOpen} onclick={onmenu}>Menu</button>
  </div>
</header>

<style>
  header {
    grid-area: header; display: flex; flex-wrap: wrap; align-items: center; gap: 0 var(--u4); min-height: 44px; padding: 0 var(--u4);
    border-bottom: 1px solid var(--line); font-size: var(--size);
  }
  .brand { display: inline-flex; align-items: center; gap: var(--u2); font-weight: 600; color: var(--text); font-size: var(--size-body); }
  .brand, .brand:hover { text-decoration: none; }
  .right { display: flex; align-items: center; gap: var(--u1); margin-left: auto; min-height: 44px; }
  .live { margin-right: var(--u2); font-size: var(--size-small); }
  .lost { color: var(--bad); font-weight: 600; }
  @media (min-width: 1024px) {
    #menu-button { display: none; }
  }
  @media (max-width: 640px) {
    header { gap: 0; padding: 0 var(--u3); }
    .brand { min-height: 36px; }
    .right .button { padding: 0 var(--u1); font-size: var(--size-small); }
    .right { min-height: 36px; }
    .live { margin-right: 0; }
    /* A phone has no keys. */
    .right .keys { display: none; }
  }
</style>

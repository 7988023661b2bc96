<!-- A page of the built-in manual, with its table of contents. It forwards a query without a name to its section. -->
<script lang="ts">
  import pages, { type ManualNode } from 'virtual:manual';
  import Notice from '../components/Notice.svelte';
  import { topicOf } from '../lib/manual-topics';
  import { router } from '../lib/router.svelte';
  import Missing from './Missing.svelte';

  const { name }: { name: string } = $props();
  const forward = $derived(name === '' ? topicOf(router.search) : undefined);
  const load = $derived(Object.hasOwn(pages, name) ? pages[name] : undefined);
  const headings = (nodes: ManualNode[]) => nodes.flatMap((node) => (typeof node !== 'string' && node[0] === 'h2' ? [node] : []));

  $effect(() => {
    if (forward) router.go(`/manual/${forward}`, true);
  });

  function showSection(article: HTMLElement): void {
    const heading = [...article.querySelectorAll('[id]')].find(({ id, tagName }) => tagName !== 'H1' && `#${id}` === router.hash);
    if (heading) heading.scrollIntoView();
    else window.scrollTo(0, 0);
  }
</script>

{#snippet text(nodes: ManualNode[])}
  {#each nodes as node, at (at)}{#if typeof node === 'string'}{node}{:else if node[0] === 'br'}<br />{:else}{@const [tag, children, attributes] = node}<svelte:element this={tag} {...attributes}>{@render text(children)}</svelte:element>{/if}{/each}
{/snippet}

{#if load}
  {#await load() then { default: nodes }}
    <div class="manual">
      <article {@attach showSection}>{@render text(nodes)}</article>
      <nav aria-label="Manual">
        <a href="/manual/README"><strong>All pages</strong></a>
        {#each headings(nodes) as [, children, attributes] (attributes?.id)}<a href="/manual/{name}#{attributes?.id}">{@render text(children)}</a>{/each}
      </nav>
    </div>
  {:catch cause}
    <Notice tone="bad" title="This page could not be loaded." raw={String(cause)}>The server is unreachable or was upgraded after this tab was opened. Reload the page.</Notice>
  {/await}
{:else if !forward}<Missing />{/if}

<style>
  .manual { display: grid; grid-template-columns: minmax(0, 820px) 220px; gap: var(--u8); align-items: start; }
  nav { position: sticky; top: 72px; display: grid; gap: var(--u2); max-height: 85vh; overflow-y: auto; padding: 2px 0 2px var(--u4); border-left: 1px solid var(--line); font-size: var(--size); }
  nav a { color: var(--text-muted); text-decoration: none; }
  nav a:hover, nav strong { color: var(--text); }
  article { font-size: 15px; line-height: 24px; overflow-wrap: break-word; }
  article :global {
    > * + *, li + li { margin-top: var(--u3); }
    h1 { font-size: 28px; line-height: 36px; }
    h2 { margin-top: var(--u8); font-size: 20px; line-height: 28px; }
    h3 { margin-top: var(--u6); font-size: 16px; line-height: 24px; }
    [id] { scroll-margin-top: 72px; }
    ul, ol { padding-left: var(--u6); list-style: revert; }
    code, pre { border-radius: var(--radius); background: var(--bg-hover); font-size: 13px; }
    code { padding: 1px var(--u1); border-radius: 4px; }
    pre { padding: var(--u3) var(--u4); line-height: 20px; }
    pre, .scroll { overflow-x: auto; }
    table { width: 100%; border-collapse: collapse; font-size: var(--size-body); line-height: 22px; }
    th, td { padding: var(--u2) var(--u4) var(--u2) 0; border-bottom: 1px solid var(--line); text-align: left; vertical-align: top; }
    .right { text-align: right; }
  }
  @media (max-width: 1200px) {
    .manual { grid-template-columns: minmax(0, 820px); }
    nav { position: static; max-height: none; }
  }
</style>

<!-- A titled part of a page. It is flat, unless it holds the page's one picture. -->
<script lang="ts">
  import type { Snippet } from 'svelte';

  interface Props {
    title: string;
    aside?: string | null;
    /** Frames it as the page's picture. */
    picture?: boolean;
    /** Makes it a disclosure, which opens by itself when this is false. */
    folded?: boolean;
    /** Renders a disclosure only while it is open, so that it loads nothing before. */
    lazy?: boolean;
    children: Snippet;
  }
  const { title, aside = null, picture = false, folded, lazy = false, children }: Props = $props();
  const id = $props.id();
  const wanted = $derived(folded === false);
  let open = $state(false);
  // A live update can open it, but never closes what somebody is reading.
  $effect.pre(() => {
    if (wanted) open = true;
  });
</script>

{#snippet heading()}
  <h2 {id}>{title}</h2>
  {#if aside}<span class="muted small">{aside}</span>{/if}
{/snippet}

<section class="section" class:panel={picture} aria-labelledby={id}>
  {#if folded === undefined}
    {@render heading()}
    <div class="body">{@render children()}</div>
  {:else}
    <details bind:open><summary>{@render heading()}</summary><div class="body">{#if open || !lazy}{@render children()}{/if}</div></details>
  {/if}
</section>

<style>
  section { min-width: 0; }
  .panel { position: relative; padding: var(--u4) 20px 20px; }
  h2 { display: inline-block; margin-right: var(--u2); }
  .body { margin-top: var(--u3); }
  section:has(> details) { padding-top: var(--u3); border-top: 1px solid var(--line); }
  section:has(> details:not([open])):not(:last-child) { margin-bottom: calc(-1 * var(--u3)); }
  summary h2 { font-size: var(--size-body); font-weight: 500; }
  @media (max-width: 640px) {
    .panel { padding: var(--u3) var(--u2); }
  }
</style>

<!-- One service as a card: its state, its image, a block for each desired replica, and its hosts. -->
<script lang="ts">
  import { Box } from 'lucide';
  import { qualified } from '../lib/conditions';
  import { serviceHref } from '../lib/router.svelte';
  import { hostsOf } from '../lib/service-words';
  import type { Service } from '../lib/services';
  import { markOf } from '../lib/states';
  import { number, oneLine, shortDigests } from '../lib/text';
  import HostLink from './HostLink.svelte';
  import Icon from './Icon.svelte';
  import StatusMark from './StatusMark.svelte';

  const { service }: { service: Service } = $props();
  const MOST_BLOCKS = 24;
  const mark = $derived(qualified(markOf('service', service.state), service.conditions));
  const blocks = $derived(Math.min(MOST_BLOCKS, Math.max(1, service.wanted)));
  const ready = $derived(Math.floor((blocks * service.ready) / Math.max(1, service.wanted)));
  const image = $derived(oneLine(shortDigests(service.image), 120));
</script>

<li class="panel tone-{mark.tone}">
  <div class="head">
    <span class="icon"><Icon icon={Box} size={18} /></span>
    <a href={serviceHref(service.project, service.name)} data-row>{service.name}</a>
    <StatusMark kind="service" word={service.state} as={mark} />
  </div>
  <bdi class="image mono muted" title={image}>{image}</bdi>
  <div class="blocks" aria-hidden="true">{#each { length: blocks }, at (at)}<span class:ready={at < ready}></span>{/each}</div>
  <p class="muted">
    <span class="ready-count">{number(service.ready)} of {number(service.wanted)} ready</span>
    {#each hostsOf(service) as host (host.name)}<span><HostLink name={host.name} />{#if !host.online}&nbsp;<StatusMark kind="host" word="offline" />{/if}</span>{/each}
  </p>
</li>

<style>
  li { display: grid; grid-template-columns: minmax(0, 1fr); align-content: space-between; gap: var(--u3); padding: var(--u4); font-size: var(--size); }
  .head { display: flex; align-items: center; gap: 10px; }
  .head > :global(.mark) { align-self: center; }
  .head a { flex: 1; color: var(--text); font-size: var(--size-lead); line-height: 24px; font-weight: 600; text-decoration-line: none; overflow-wrap: anywhere; }
  .head a:hover { text-decoration-line: underline; }
  .icon { display: flex; padding: 7px; border-radius: var(--radius); background: var(--tone-bg); color: var(--tone); }
  .image { overflow: hidden; text-overflow: ellipsis; white-space: nowrap; }
  .blocks { display: flex; gap: 3px; height: 6px; }
  .blocks span { flex: 1; border-radius: 3px; background: var(--line); }
  .blocks .ready { background: var(--ok-fill); }
  p { display: flex; flex-wrap: wrap; gap: 0 var(--u2); }
  .ready-count { flex: 1 0 auto; }
</style>

<!-- How to connect an agent: one tab per kind, with texts to copy. -->
<script lang="ts">
  import { api, type CreatedToken } from '../lib/api';
  import { fleet } from '../lib/fleet.svelte';
  import { guides, placeOf } from '../lib/snippets';
  import CodeView from './CodeView.svelte';
  import CopyButton from './CopyButton.svelte';
  import Fingerprint from './Fingerprint.svelte';
  import SupervisorInstall from './SupervisorInstall.svelte';
  import Tabs from './Tabs.svelte';
  import TokenMaker from './TokenMaker.svelte';

  const place = $derived(placeOf(fleet.overview, window.location));
  const all = $derived(guides(place));
  let made = $state.raw<CreatedToken | null>(null);
  const fingerprint = $derived(fleet.overview?.ca_fingerprint ?? null);
  const endpoint = $derived(place.endpoint.replace(/^http/, 'ws'));
</script>

<div class="guide">
<p class="place">
  OpAMP endpoint <code>{endpoint}</code> <CopyButton text={endpoint} what="agent address" />
</p>
{#if fingerprint}
  <div class="place actions"><a class="button" href="{api.base}/ca.pem" download="muster-ca.pem">Download CA certificate</a> <Fingerprint name="CA fingerprint" text={fingerprint} /></div>
{/if}

<Tabs tabs={all} label="Agent type" {panel} />
</div>

{#snippet panel(id: string)}
  {@const guide = all.find((one) => one.id === id)}
  {#if guide}
    <p class="note">{guide.note}</p>
    {#if guide.page}<p class="page-link"><a href={guide.page.href}>{guide.page.says}</a></p>{/if}
    <ol>
      {#if guide.needsToken && !(made && guide.id === 'muster')}<li><TokenMaker bind:made /></li>{/if}
      {#if guide.id === 'muster'}<li><SupervisorInstall token={made} /></li>{/if}
      {#each guide.steps as step (step.name)}
        <li><p>{step.says}</p><CodeView text={step.text} name={step.name} numbers={false} /></li>
      {/each}
    </ol>
  {/if}
{/snippet}

<style>
  /* Lines of text that can be read, also on a page that is wider. */
  .guide { max-width: 860px; }
  .place { margin-bottom: var(--u2); overflow-wrap: anywhere; }
  .note { color: var(--text-muted); margin-bottom: var(--u3); }
  .page-link { margin-bottom: var(--u3); font-size: var(--size); }
  li { margin-bottom: var(--u4); font-size: var(--size); }
  li p { margin-bottom: var(--u1); }
</style>

<!-- The landing page: what is true of the fleet in a sentence, then what wants attention. While there is no agent it
     teaches how to connect one. The figures are those that fleet.svelte.ts keeps fresh. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import Arrivals from '../components/Arrivals.svelte';
  import CopyButton from '../components/CopyButton.svelte';
  import ConnectGuide from '../components/ConnectGuide.svelte';
  import KeyValues, { type Fact } from '../components/KeyValues.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import PendingApprovals from '../components/PendingApprovals.svelte';
  import RolloutLine from '../components/RolloutLine.svelte';
  import Section from '../components/Section.svelte';
  import StatusMark from '../components/StatusMark.svelte';
  import VersionBars from '../components/VersionBars.svelte';
  import { api } from '../lib/api';
  import { fleet } from '../lib/fleet.svelte';
  import { agentHref } from '../lib/router.svelte';
  import { configSentence, fleetSentence } from '../lib/sentence';
  import { curl } from '../lib/shell';
  import { CONFIG_STATES } from '../lib/states';
  import { count, number, visible } from '../lib/text';
  import { span } from '../lib/time';

  const seen = $derived(fleet.overview);
  /** Not in the first load: who has no hosts needs none of it. */
  const hostsNow = import('../components/HostsNow.svelte').catch(() => null);
  untrack(() => fleet.refresh());
  const amount = (state: string): number => seen?.config?.[state.replaceAll(' ', '_') as keyof typeof seen.config] ?? 0;
  const waiting = $derived(seen?.rollouts ?? []);
  const server = $derived<Fact[]>([
    { name: 'Version', value: seen?.version ?? null },
    { name: 'Uptime', value: seen ? span(seen.uptime_seconds * 1000) : null },
    { name: 'OpAMP endpoint', value: seen?.opamp_endpoint ? endpoint : null, code: true },
    { name: 'CA fingerprint', value: seen?.ca_fingerprint ? fingerprint : null, code: true },
  ]);
</script>

{#snippet endpoint()}<bdi>{visible(seen?.opamp_endpoint ?? '')}</bdi> <CopyButton text={seen?.opamp_endpoint ?? ''} what="agent address" />{/snippet}
{#snippet fingerprint()}<bdi>{visible(seen?.ca_fingerprint ?? '')}</bdi> <CopyButton text={seen?.ca_fingerprint ?? ''} what="CA fingerprint" />{/snippet}
{#snippet hosts()}{#await hostsNow then part}{#if part}<part.default />{/if}{/await}{/snippet}

<svelte:head><title>Overview · Muster</title></svelte:head>

<div class="page">
  {#if !seen}
    <h1>Overview</h1>
    <p class="muted" role="status">Loading overview</p>
  {:else if seen.agents.total === 0}
    <PageTitle title="Overview" summary={fleetSentence(seen.agents)} />
    <div class="parts">
      <div class="column"><Arrivals /><ConnectGuide /></div>
      <div class="column">{@render hosts()}</div>
    </div>
  {:else}
    <header>
      <PageTitle title="Overview" summary={fleetSentence(seen.agents)} />
      {#if seen.config}<p>{configSentence(seen.config)}</p>{/if}
    </header>
    <PendingApprovals />
    <div class="parts">
      <div class="column">
        <Section title="Agents by connection">
          <ul class="counts">
            {#each ['connected', 'silent', 'disconnected'] as const as state (state)}
              <li class:none={seen.agents[state] === 0}><a href="/agents?state={state}"><span class="amount">{number(seen.agents[state])}</span> <StatusMark kind="agent" word={state} /></a></li>
            {/each}
          </ul>
        </Section>
        <Section title="Agents by health">
          <ul class="counts">
            <li class:none={seen.agents.unhealthy === 0}><a href="/agents?health=unhealthy"><span class="amount">{number(seen.agents.unhealthy)}</span> <StatusMark kind="health" word="unhealthy" /></a></li>
          </ul>
        </Section>
        {#if seen.config}
          <Section title="Agents by configuration">
            <ul class="counts">
              {#each CONFIG_STATES as state (state)}
                <li class:none={amount(state) === 0}><a href="/agents?config_state={encodeURIComponent(state)}"><span class="amount">{number(amount(state))}</span> <StatusMark kind="config" word={state} /></a></li>
              {/each}
            </ul>
          </Section>
        {/if}
        <Section title="Active rollouts" aside={waiting.length > 0 ? number(waiting.length) : null}>
          {#each waiting as assignment (assignment.id)}<RolloutLine {assignment} />
          {:else}<p class="muted small">None. <a href="/assignments">All assignments</a></p>{/each}
        </Section>
        <Section title="Failures by reason">
          {#each seen.failures ?? [] as failure (failure.error)}
            <div class="failure">
              <a href={failure.agents === 1 ? agentHref(failure.example) : '/agents?config_state=failed'}>{count(failure.agents, 'agent')}</a>
              <span><bdi>{visible(failure.error)}</bdi></span>
            </div>
          {:else}<p class="muted small">No configuration failures</p>{/each}
        </Section>
      </div>
      <div class="column">
        {@render hosts()}
        {#if seen.versions}<Section title="Versions"><VersionBars versions={seen.versions} /></Section>{/if}
        <Section title="Server"><KeyValues facts={server} /></Section>
      </div>
    </div>
    <AsCommand command="muster agents list" call={curl(window.location.origin, `${api.base}/overview`)} />
  {/if}
</div>

<style>
  .page { display: grid; gap: var(--u4); grid-template-columns: minmax(0, 1fr); }
  .parts { display: grid; grid-template-columns: minmax(0, 3fr) minmax(0, 2fr); gap: var(--u6) var(--u8); align-items: start; }
  .column { display: grid; gap: var(--u6); grid-template-columns: minmax(0, 1fr); }
  .counts { display: grid; grid-template-columns: repeat(auto-fill, minmax(152px, 1fr)); gap: 0 var(--u4); font-size: var(--size); }
  .counts a { text-decoration: none; display: flex; gap: var(--u2); align-items: baseline; line-height: var(--row); color: var(--text); }
  .amount { min-width: 36px; text-align: right; font-weight: 600; font-size: var(--size-body); }
  .none .amount { font-weight: 400; color: var(--text-muted); }
  .none :global(.mark) { color: var(--text-muted); font-weight: 400; }
  .failure { display: grid; grid-template-columns: 84px minmax(0, 1fr); gap: var(--u2); padding: var(--u1) 0; font-size: var(--size); border-bottom: 1px solid var(--line); overflow-wrap: anywhere; }
  @media (max-width: 900px) {
    .parts { grid-template-columns: minmax(0, 1fr); }
  }
</style>

<!-- The hosts on the overview: one sentence, and those that need somebody. Nothing while no machine is a host. -->
<script lang="ts">
  import { hostsSentence, marksOf, restWords } from '../lib/host-words';
  import { hosts } from '../lib/hosts';
  import { hostHref } from '../lib/router.svelte';
  import { number, oneLine } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import HostingSummary from './HostingSummary.svelte';
  import Section from './Section.svelte';
  import StatusMark from './StatusMark.svelte';

  const MOST = 5;
  const list = new Watched(() => hosts.list());
  $effect(() => list.follow('hosts', 'projects'));
  const all = $derived(list.value?.items ?? []);
  const ill = $derived(all.filter((host) => host.problems.length > 0));
</script>

{#if all.length > 0}
  <Section title="Hosts">
    <p><a href="/hosts">{hostsSentence(all)}</a></p>
    {#each ill.slice(0, MOST) as host (host.id)}
      <div class="host">
        <StatusMark kind="host" word={marksOf(host)[0] ?? ''} />
        <a href={hostHref(host)}><bdi>{oneLine(host.name, 80)}</bdi></a>
        <span class="why"><bdi>{oneLine(host.problems[0] ?? '')}</bdi>{#if restWords(host, 1)}{' '}<a class="rest" href={hostHref(host)}>{restWords(host, 1)}</a>{/if}</span>
      </div>
    {/each}
    {#if ill.length > MOST}<p class="small"><a href="/hosts?show=needs+you">All {number(ill.length)} that need attention</a></p>{/if}
  </Section>
  <HostingSummary hosts={all} />
{/if}

<style>
  p { font-size: var(--size); padding: var(--u1) 0; }
  .host { display: grid; grid-template-columns: 84px minmax(72px, max-content) minmax(0, 1fr); gap: 0 var(--u3); padding: var(--u1) 0; font-size: var(--size); border-bottom: 1px solid var(--line); overflow-wrap: anywhere; }
  .host:hover { background: var(--bg-hover); }
  .rest { white-space: nowrap; }
  @media (max-width: 640px) {
    .host { grid-template-columns: max-content minmax(0, 1fr); }
    .why { grid-column: 1 / -1; }
  }
</style>

<!-- The domains of a project or of one of its services, with the warnings about their access rules. -->
<script lang="ts">
  import { ingress } from '../lib/ingress';
  import { session } from '../lib/session.svelte';
  import { Watched } from '../lib/watched.svelte';
  import DomainDialog from './DomainDialog.svelte';
  import DomainTable from './DomainTable.svelte';
  import Fault from './Fault.svelte';
  import Notice from './Notice.svelte';
  import Section from './Section.svelte';

  const { project, service }: { project: string; service?: string } = $props();
  const list = new Watched(() => Promise.all([ingress.domains(), ingress.rules()]));
  $effect(() => list.follow('projects'));
  const domains = $derived(list.value?.[0].filter((domain) => domain.project === project && domain.service === (service ?? domain.service)) ?? []);
  const rules = $derived(list.value?.[1] ?? []);
  const covering = $derived(rules.filter(({ name }) => domains.some((domain) => [domain.name, domain.name.replace(/^[^.]+/, '*')].includes(name))));
  let adding = $state(false);
</script>

<Section title="Domains">
  <div class="domains">
    <Fault what="Could not load domains" error={list.error} />
    {#each new Set(covering.flatMap(({ warnings }) => warnings)) as warning (warning)}<Notice tone="warn" title={warning} />{/each}
    {#if domains.length > 0}<DomainTable {domains} {rules} ondone={() => list.soon()} />{/if}
    {#if !session.whyNot('operator')}<div><button type="button" class="button" onclick={() => (adding = true)}>Add domain</button></div>
    {:else if domains.length === 0}<p class="muted small">None yet</p>{/if}
  </div>
</Section>

{#if adding}<DomainDialog {project} {service} ondone={() => list.soon()} onclose={() => (adding = false)} />{/if}

<style>
  .domains { display: grid; gap: var(--u3); grid-template-columns: minmax(0, 1fr); }
</style>

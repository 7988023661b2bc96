<!-- The services of a project, one a row: how each is, what it runs and where, and what was deployed last. -->
<script lang="ts">
  import { deploymentHref, serviceHref } from '../lib/router.svelte';
  import { hostsOf } from '../lib/service-words';
  import type { Deployment, Service } from '../lib/services';
  import { number, oneLine, shortDigests } from '../lib/text';
  import Age from './Age.svelte';
  import HostLink from './HostLink.svelte';
  import StatusMark from './StatusMark.svelte';
  import Table from './Table.svelte';

  interface Props {
    services: Service[];
    /** The newest first; the first that names a service is its last one. */
    deployments: Deployment[];
    /** Of what, for people who cannot see where the table stands. */
    caption: string;
  }
  const { services, deployments, caption }: Props = $props();
  const COLUMNS = [
    { id: 'name', head: 'Service', least: 100 }, { id: 'state', head: 'State', least: 112 }, { id: 'ready', head: 'Ready', least: 72 },
    { id: 'image', head: 'Image', least: 200, fold: 1, label: '', class: 'mono' }, { id: 'release', head: 'Release', least: 72, fold: 3 },
    { id: 'ports', head: 'Ports', least: 120, fold: 4 }, { id: 'hosts', head: 'Hosts', least: 110, fold: 2, label: 'Hosts' }, { id: 'last', head: 'Last deployment', least: 160, fold: 5 },
  ];
  const lastOf = (name: string): Deployment | undefined => deployments.find((one) => one.services.some((service) => service.name === name));
</script>

<!-- A long name breaks where its parts meet. -->
{#snippet image(name: string)}<bdi>{#each name.split('/') as part, at (at)}{#if at > 0}/<wbr />{/if}{part}{/each}</bdi>{/snippet}

{#snippet cell(id: string, service: Service)}
  {#if id === 'name'}<a href={serviceHref(service.project, service.name)} data-row>{service.name}</a>
  {:else if id === 'state'}<StatusMark kind="service" word={service.state} conditions={service.conditions} />
  {:else if id === 'ready'}{number(service.ready)} <span class="muted">of {number(service.wanted)}</span>
  {:else if id === 'image'}{@render image(oneLine(shortDigests(service.image), 120))}
  {:else if id === 'release'}{service.release ?? '–'}
  {:else if id === 'ports'}{#each service.ports as port (port)}<span class="one">{oneLine(port, 60)}</span>{:else}<span class="muted">none</span>{/each}
  {:else if id === 'hosts'}
    {#each hostsOf(service) as host (host.name)}<span class="one"><HostLink name={host.name} />{#if !host.online}{' '}<StatusMark kind="host" word="offline" />{/if}</span>{:else}<span class="muted">none</span>{/each}
  {:else}
    {@const last = lastOf(service.name)}
    {#if last}<a href={deploymentHref(last.id)}>{last.id}</a> <span class="muted">{last.state}</span>, <Age time={last.created_at} />{:else}<span class="muted">none</span>{/if}
  {/if}
{/snippet}

<div class="services"><Table {caption} columns={COLUMNS} rows={services} key={(service) => service.id} {cell} has={(id, service) => (id === 'release' ? service.release !== null : id !== 'ports' || service.ports.length > 0)} /></div>

<style>
  /* Tables of several projects stand below each other: their columns line up. */
  .services :global(table) { table-layout: fixed; }
  .services :global(:is(th.state)) { width: 112px; }
  .services :global(:is(th.ready, th.release)) { width: 84px; }
  .services :global(th.name) { width: 16%; }
  .services :global(th.image) { width: 27%; }
  .services :global(.folds th.name) { width: auto; }
  .services :global(td .one) { display: block; }
  .services :global(.below .one:not(:last-child))::after { content: ', '; }
  .services :global(.below .one) { display: inline; }
</style>

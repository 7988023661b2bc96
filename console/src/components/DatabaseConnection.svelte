<!-- How to connect to a database service: from its project, and from the reader's machine. Nothing for other services. -->
<script lang="ts">
  import { connectionOf } from '../lib/databases';
  import { services, type Service } from '../lib/services';
  import { shellQuote } from '../lib/shell';
  import { Watched } from '../lib/watched.svelte';
  import CopyButton from './CopyButton.svelte';
  import Fault from './Fault.svelte';
  import Section from './Section.svelte';

  const { service }: { service: Service } = $props();
  const project = $derived(service.project);
  const isDatabase = $derived(connectionOf(service, []) !== null);
  const variables = new Watched(async () => (await services.variables(project)).items);
  $effect(() => (isDatabase ? variables.follow(['projects', project]) : undefined));
  const connection = $derived(variables.value && connectionOf(service, variables.value.map(({ name }) => name)));
  /** Viewers get no values. */
  const password = $derived(variables.value?.find(({ name }) => name === connection?.passwordVariable)?.value ?? undefined);
  let isShown = $state(false);
</script>

{#snippet line(shown: string, copied: string, what: string)}<span class="line"><code>{shown}</code> <CopyButton text={copied} {what} /></span>{/snippet}

<Fault what="Could not load the project's variables" error={variables.error} />
{#if connection}
  {@const { port, passwordVariable, url } = connection}
  {@const tunnel = `muster port-forward ${shellQuote(`${project}/${service.name}`)} ${port}`}
  {@const shown = isShown ? password : undefined}
  <Section title="Connect">
    <dl class="small">
      <dt>From this project</dt>
      <dd>{@render line(url(service.name, shown), url(service.name, password), 'the URL for this project')}</dd>
      <dt>From your machine</dt>
      <dd>{@render line(tunnel, tunnel, 'the tunnel command')}{@render line(url('127.0.0.1', shown), url('127.0.0.1', password), 'the URL for your machine')}</dd>
    </dl>
    <p class="actions muted small">
      {#if !passwordVariable}Its login is set in the project's Compose file.
      {:else}
        <span>The password is the project variable <code>{passwordVariable}</code>.{password ? ' A copied URL includes it.' : ''}</span>
        {#if password}<button type="button" class="button plain" onclick={() => (isShown = !isShown)}>{isShown ? 'Hide' : 'Show'} password</button>{/if}
      {/if}
    </p>
  </Section>
{/if}

<style>
  dl { display: grid; grid-template-columns: max-content minmax(0, 1fr); gap: var(--u1) var(--u4); align-items: baseline; padding-bottom: var(--u2); }
  dt { color: var(--text-muted); }
  dd { display: grid; gap: var(--u1); }
  .line { display: flex; align-items: baseline; gap: var(--u2); }
  code { min-width: 0; overflow-wrap: anywhere; }
  @media (max-width: 480px) {
    dl { grid-template-columns: minmax(0, 1fr); }
  }
</style>

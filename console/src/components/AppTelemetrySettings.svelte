<!-- Where projects with x-muster.telemetry send their logs, metrics and traces, and which projects do. -->
<script lang="ts">
  import { COLLECTORS_HREF, readAppTelemetry } from '../lib/app-telemetry';
  import { projectHref } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { number } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';
  import ActButton from './ActButton.svelte';
  import AppTelemetryDialog from './AppTelemetryDialog.svelte';
  import CodeView from './CodeView.svelte';
  import Fault from './Fault.svelte';
  import KeyValues from './KeyValues.svelte';
  import Section from './Section.svelte';

  const COMPOSE_LINE = 'x-muster: {telemetry: true}';
  const watched = new Watched(readAppTelemetry);
  $effect(() => watched.follow('projects'));
  const settings = $derived(watched.value);
  let editing = $state(false);
</script>

<Fault what="Could not load the telemetry settings" error={watched.error} />
{#if settings}
  <Section title="Telemetry backend">
    {#if settings.endpoint}
      <KeyValues facts={[
        { name: 'Endpoint', value: settings.endpoint, code: true }, { name: 'Headers', value: settings.headers.join(', ') || 'none' },
        { name: 'Collector image', value: settings.image, code: true }, { name: 'Executable', value: settings.executable, code: true },
      ]} />
    {:else}<p class="muted small">None yet. Muster runs a Collector beside a project and sends its logs, metrics and traces to an OTLP backend.</p>{/if}
    <div class="fields"><ActButton look={settings.endpoint ? '' : 'primary'} why={session.whyNot('admin')} onclick={() => (editing = true)}>{settings.endpoint ? 'Edit' : 'Set'} backend</ActButton></div>
  </Section>
  <Section title="Projects" aside={number(settings.projects.length)}>
    <div class="form">
      {#if settings.projects.length > 0}
        <ul class="actions">{#each settings.projects as project (project)}<li><a href={projectHref(project)}>{project}</a></li>{/each}</ul>
        <p class="muted small">A project takes changed settings at its next deployment. <a href={COLLECTORS_HREF}>View Collectors</a></p>
      {/if}
      {#each settings.backends ?? [] as { project, endpoint } (project)}<p class="small">{project} sends to <code>{endpoint}</code> with its own credentials.</p>{/each}
      <p class="small">To add a project, put this line at the top level of its Compose file and deploy it:</p>
      <CodeView text={COMPOSE_LINE} name="Compose line" numbers={false} />
    </div>
  </Section>
  {#if editing}<AppTelemetryDialog {settings} ondone={() => watched.now()} onclose={() => (editing = false)} />{/if}
{/if}

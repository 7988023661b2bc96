<!-- The starter configurations, and the form that completes one with its destination. -->
<script lang="ts">
  import { ChartLine, Cpu, Eraser, FileText, Flame, Funnel, Network, type IconNode } from 'lucide';
  import { configSecrets } from '../lib/configs';
  import { DESTINATIONS, presetOf, QUEUE_DIRECTORY, type Destination } from '../lib/destinations';
  import { session } from '../lib/session.svelte';
  import { STARTERS, starterText, type Starter } from '../lib/starters';
  import type { Vocabulary } from '../lib/vocabulary';
  import { Watched } from '../lib/watched.svelte';
  import ConfigSecretDialog from './ConfigSecretDialog.svelte';
  import Form from './Form.svelte';
  import Icon from './Icon.svelte';
  import Section from './Section.svelte';

  const { vocabulary, onuse }: { vocabulary: Vocabulary | null; onuse: (id: string, description: string, body: string) => void } = $props();
  const ICONS: Record<string, IconNode> = {
    'host-metrics': Cpu, 'log-files': FileText, 'otlp-gateway': Network, prometheus: Flame, 'trace-sampling': Funnel, 'span-metrics': ChartLine, 'scrub-attributes': Eraser,
  };
  const secrets = new Watched(configSecrets.list);
  void secrets.now();
  let chosen = $state.raw<Starter | null>(null);
  let input = $state('');
  const destination = $state<Destination>({ kind: 'otlphttp', endpoint: '', header: 'Authorization', secret: '', queue: QUEUE_DIRECTORY });
  const preset = $derived(presetOf(destination));
  /** A fleet that reports its components and lacks the storage extension could not start with it. */
  const canPersist = $derived(!vocabulary?.builds || vocabulary.find('extensions', 'file_storage') !== undefined);
  let adding = $state(false);

  function use(): void {
    if (chosen) onuse(chosen.id, chosen.description, starterText(chosen, input, { ...destination, ...(!canPersist && { queue: '' }) }, (kind, name) => vocabulary?.find(kind, name) ?? name));
  }

  async function added(name: string): Promise<void> {
    await secrets.now();
    destination.secret = name;
  }
</script>

<Section title="Starters" aside="or write your own below">
  <div class="starters">
    {#each STARTERS as starter (starter.id)}
      <button type="button" aria-pressed={starter === chosen} onclick={() => ([chosen, input] = [starter, starter.input?.initial ?? ''])}>
        <Icon icon={ICONS[starter.id] ?? FileText} size={20} /><span><strong>{starter.title}</strong> <span class="detail">{starter.description}</span></span>
      </button>
    {/each}
  </div>
  {#if chosen}
    <Form name="starter" action="Use this starter" look="primary" act={use}>
      <div class="form">
        {#if chosen.input}<label>{chosen.input.label} <input class="field" bind:value={input} required spellcheck="false" /></label>{/if}
        {#if chosen.input?.hint}<p class="muted small">{chosen.input.hint}</p>{/if}
        <label>Destination
          <select class="field" bind:value={destination.kind} onchange={() => (destination.endpoint = presetOf(destination).endpoint ?? '')}>
            {#each Object.entries(DESTINATIONS) as [kind, { label }] (kind)}<option value={kind}>{label}</option>{/each}
          </select>
        </label>
        {#if preset.hint}<p class="muted small">{preset.hint}</p>{/if}
        {#if preset.exporter !== 'debug'}
          <label>{preset.exporter === 'datadog' ? 'Site' : 'Endpoint'}
            <input class="field" type={preset.exporter === 'datadog' ? 'text' : 'url'} bind:value={destination.endpoint} required placeholder={preset.example} spellcheck="false" />
          </label>
          <div class="secret">
            <label>API key
              <select class="field" bind:value={destination.secret} required={preset.hint !== undefined}>
                <option value="">None</option>
                {#each secrets.value ?? [] as { name } (name)}<option value={name}>Secret {name}</option>{/each}
              </select>
            </label>
            {#if !session.whyNot('operator')}<button type="button" class="button" onclick={() => (adding = true)}>Add secret</button>{/if}
          </div>
          {#if destination.secret && !preset.hint}<label>Header (Authorization sends a bearer token) <input class="field" bind:value={destination.header} required spellcheck="false" /></label>{/if}
          {#if canPersist}
            <label>Queue directory <input class="field" bind:value={destination.queue} spellcheck="false" /></label>
            <p class="muted small">Data waits here during an outage, and survives a restart. The Collector must be able to write to it. Leave it empty to queue in memory.</p>
          {/if}
        {/if}
      </div>
    </Form>
  {/if}
</Section>

{#if adding}<ConfigSecretDialog secrets={secrets.value ?? []} ondone={added} onclose={() => (adding = false)} />{/if}

<style>
  .starters { display: grid; grid-template-columns: repeat(auto-fill, minmax(230px, 1fr)); gap: var(--u2); }
  .starters button { display: flex; gap: var(--u3); padding: var(--u3); border: 1px solid var(--line); border-radius: var(--radius-panel); background: none; color: var(--accent); text-align: left; cursor: pointer; }
  .starters button:hover { background: var(--bg-hover); }
  .starters button[aria-pressed='true'] { border-color: var(--accent); background: var(--accent-bg); }
  strong { color: var(--text); font-weight: 600; }
  .form { max-width: 480px; padding-top: var(--u4); }
  .secret { display: grid; grid-template-columns: minmax(0, 1fr) auto; align-items: end; gap: var(--u2); }
</style>

<!-- The overview's folded sections: agents by the state of their configuration, and by version. -->
<script lang="ts">
  import type { Overview } from '../lib/api';
  import { configSentence } from '../lib/sentence';
  import { CONFIG_STATES, markOf } from '../lib/states';
  import Breakdown from './Breakdown.svelte';
  import Section from './Section.svelte';
  import VersionBars from './VersionBars.svelte';

  const { overview }: { overview: Overview } = $props();
  const MOST_VERSIONS = 8;
  const { config, versions } = $derived(overview);
  const shares = $derived(CONFIG_STATES.map((state) => ({
    mark: markOf('config', state), amount: config[state.replaceAll(' ', '_') as keyof typeof config], href: `/agents?config_state=${encodeURIComponent(state)}`,
  })));
</script>

<Section title="Agents by configuration" aside={configSentence(config)} folded><Breakdown label="Agents by configuration" {shares} /></Section>
{#if versions.length > 0}
  <Section title="Versions" aside={versions.length > MOST_VERSIONS ? `the ${MOST_VERSIONS} most common` : null} folded><VersionBars versions={versions.slice(0, MOST_VERSIONS)} /></Section>
{/if}

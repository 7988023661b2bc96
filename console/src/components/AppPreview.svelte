<!-- The picture of a new project: what the form will create. -->
<script lang="ts">
  import { Archive, Box, Database, Globe, Lock, type IconNode } from 'lucide';
  import { DATABASES, type AppForm } from '../lib/apps';
  import type { FlowEdge } from '../lib/graph-layout';
  import { oneLine } from '../lib/text';
  import FlowGraph from './FlowGraph.svelte';
  import Icon from './Icon.svelte';

  const { name, origin, form }: { name: string; origin: string; form: AppForm } = $props();
  const place = (key: string, icon: IconNode, title: string, detail: string) => ({ key, icon, title, detail, width: 180, height: 54 });
  const graph = $derived.by(() => {
    const nodes = [place('app', Box, name || 'your app', origin)];
    const edges: FlowEdge[] = [];
    if (form.domain.trim()) {
      nodes.push(place('domain', form.password ? Lock : Globe, form.domain.trim(), form.password ? 'HTTPS with a password' : 'HTTPS'));
      edges.push({ from: 'domain', to: 'app' });
    }
    for (const [key, { label, variable }] of Object.entries(DATABASES).filter(([one]) => form.databases.includes(one))) {
      nodes.push(place(key, Database, label, variable));
      edges.push({ from: 'app', to: key }, { from: key, to: 'backup' });
    }
    if (form.databases.length > 0) nodes.push(place('backup', Archive, 'Daily backup', form.target === 'server' ? 'on this server' : `at ${form.target}`));
    return { nodes, edges };
  });
</script>

{#snippet node({ icon, title, detail }: ReturnType<typeof place>)}
  <p class="title"><Icon {icon} size={14} /> <bdi>{oneLine(title, 80)}</bdi></p>
  <p class="muted"><bdi>{oneLine(detail, 80)}</bdi></p>
{/snippet}

<FlowGraph label="What will be created" {...graph} {node} />

<style>
  .title { display: flex; align-items: center; gap: 6px; font-size: var(--size); line-height: 20px; font-weight: 600; }
  .title :global(svg) { flex: none; }
  bdi { display: block; overflow: hidden; text-overflow: ellipsis; white-space: nowrap; }
</style>

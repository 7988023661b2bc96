<!-- The first screen of an empty server: its two products, each with a picture of what it does and its first step. -->
<script lang="ts">
  import { ArrowRight, Boxes, FileCode, GitBranch, Globe, RadioTower, ShieldCheck, type IconNode } from 'lucide';
  import { session } from '../lib/session.svelte';
  import ActButton from './ActButton.svelte';
  import Icon from './Icon.svelte';

  const { oncollector, onhost }: { oncollector: () => void; onhost: () => void } = $props();
  const FLEET: [IconNode, string][] = [[FileCode, 'Configuration'], [ShieldCheck, 'Staged rollout'], [RadioTower, 'Collectors']];
  const APPS: [IconNode, string][] = [[GitBranch, 'Repository'], [Boxes, 'Your hosts'], [Globe, 'HTTPS']];
</script>

{#snippet product(title: string, steps: [IconNode, string][], text: string, action: string, onclick: () => void)}
  <section class="panel" aria-label={title}>
    <div class="flow" aria-hidden="true">
      {#each steps as [icon, label], at (label)}
        {#if at > 0}<i><Icon icon={ArrowRight} /></i>{/if}
        <span><b><Icon {icon} size={28} /></b>{label}</span>
      {/each}
    </div>
    <h2>{title}</h2>
    <p>{text}</p>
    <p><ActButton look="primary" why={session.whyNot('operator')} {onclick}>{action}</ActButton></p>
  </section>
{/snippet}

<div class="products">
  {@render product('Manage Collectors', FLEET, 'Configure OpenTelemetry Collectors and other OpAMP agents. Changes go out in stages, and roll back if telemetry stops flowing.', 'Connect a Collector', oncollector)}
  {@render product('Deploy apps', APPS, 'Run a repository, an image or a Compose file on your own Docker hosts, with HTTPS, backups and rolling updates.', 'Add a Docker host', onhost)}
</div>

<style>
  .products { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(100%, 340px), 1fr)); gap: var(--u6); max-width: 1100px; }
  section { display: grid; grid-template-rows: auto auto 1fr auto; gap: var(--u3); padding-bottom: var(--u6); overflow: hidden; }
  section > :not(.flow) { padding: 0 var(--u6); }
  h2 { margin-top: var(--u2); font-size: 20px; }
  .flow { display: flex; justify-content: center; gap: var(--u1); padding: 56px var(--u2) 44px; background: radial-gradient(var(--line-strong) 1px, transparent 1px) 0 0 / 16px 16px, var(--accent-bg); }
  span { display: grid; flex: 0 1 112px; align-content: start; justify-items: center; gap: var(--u2); font-size: var(--size); font-weight: 500; text-align: center; }
  b { display: grid; place-items: center; width: 64px; height: 64px; border-radius: 18px; background: var(--bg); box-shadow: var(--shadow-raised); color: var(--accent); }
  i { display: grid; place-items: center; height: 64px; color: var(--accent); }
</style>

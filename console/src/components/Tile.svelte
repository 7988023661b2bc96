<!-- A headline number, "9 of 10", with the share as a bar. -->
<script lang="ts">
  import type { IconNode } from 'lucide';
  import { number } from '../lib/text';
  import Icon from './Icon.svelte';

  const { label, icon, href, amount, of }: { label: string; icon: IconNode; href: string; amount: number; of: number } = $props();
</script>

<a class="panel" {href}>
  <span class="label"><Icon {icon} />{label}</span>
  <span><strong>{number(amount)}</strong> of {number(of)}</span>
  <svg viewBox="0 0 100 4" preserveAspectRatio="none" aria-hidden="true"><rect width="100" height="4" /><rect class="share" width={(100 * amount) / (of || 1)} height="4" /></svg>
</a>

<style>
  a { display: grid; align-content: space-between; gap: var(--u2); padding: var(--u3) var(--u4) var(--u4); color: var(--text-muted); text-decoration: none; }
  a:hover { border-color: var(--line-control); }
  .label { display: flex; align-items: center; gap: var(--u2); font-size: var(--size); }
  strong { color: var(--text); font-size: 28px; line-height: 32px; font-weight: 600; }
  svg { width: 100%; height: 4px; border-radius: 2px; fill: var(--line); }
  .share { fill: var(--ok); }
</style>

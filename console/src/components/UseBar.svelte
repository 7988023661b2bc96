<!-- How much of something is in use: a bar, and what is left in words. -->
<script lang="ts">
  import { FULL, type Use } from '../lib/host-words';

  interface Props {
    /** Of what, for those who hear it. */
    of: string;
    use: Use | null;
    /** What is left stands below the bar, in short. */
    small?: boolean;
    /** It is as it was last: the host is away. */
    old?: boolean;
  }
  const { of, use, small = false, old = false }: Props = $props();
</script>

{#if use}
  <span class="use" class:small class:old class:disk={of === 'Disk'} title={`${of}: ${use.room}${old ? ', last known' : ''}`}>
    <svg viewBox="0 0 100 8" preserveAspectRatio="none" aria-hidden="true"><rect width="100" height="8" class="ground" /><rect width={use.share * 100} height="8" class={use.share >= FULL ? 'full' : 'used'} /></svg>
    <span class="amount">{use.used}</span>
    <span class="muted room">{small ? use.free : use.room}</span>
  </span>
{:else}<span class="muted">unknown</span>{/if}

<style>
  .use { display: grid; grid-template-columns: 72px max-content minmax(0, 1fr); align-items: center; gap: 0 var(--u2); }
  .small { grid-template-columns: minmax(16px, 56px) max-content minmax(0, 1fr); }
  .small .room { grid-column: 1 / -1; font-size: var(--size-small); line-height: 16px; white-space: nowrap; }
  svg { display: block; width: 100%; height: 6px; border-radius: 3px; }
  .ground { fill: var(--line); }
  .used { fill: var(--accent-fill); }
  .full { fill: var(--warn-fill); }
  .disk:not(.old) .full { fill: var(--bad-fill); }
  @media (max-width: 480px) {
    .use:not(.small) { grid-template-columns: 40px max-content minmax(0, 1fr); }
  }
  .old { color: var(--text-muted); }
  .old .used, .old .full { fill: var(--idle-fill); }
  .amount { min-width: 36px; text-align: right; white-space: nowrap; }
</style>

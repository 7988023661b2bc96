<!-- Moves a service with its volumes. The server's plan says where it goes and what moves with it. -->
<script lang="ts">
  import { hosts } from '../lib/hosts';
  import { movePath, moves } from '../lib/moves';
  import { planOf } from '../lib/plans';
  import { shellQuote } from '../lib/shell';
  import { Watched } from '../lib/watched.svelte';
  import PlanDialog from './PlanDialog.svelte';

  const { project, service, onclose }: { project: string; service: string; onclose: () => void } = $props();
  const choices = new Watched(async () => (await hosts.list()).items);
  void choices.now();
  let to = $state('');
  const request = $derived({ to: to || undefined });
  const name = $derived(`${project}/${service}`);
</script>

<PlanDialog request={planOf(movePath(project, service), request)} title="Move {name}?" action="Move" act={() => moves.start(project, service, request)} {onclose}
  command="muster services move {shellQuote(name)}{to ? ` --to ${shellQuote(to)}` : ''}">
  <label>New host
    <select class="field" bind:value={to}>
      <option value="">automatic</option>
      {#each choices.value?.filter(({ state }) => state === 'online') ?? [] as host (host.id)}<option>{host.name}</option>{/each}
    </select>
  </label>
</PlanDialog>

<!-- Removing a project: its services stop; what is in its volumes goes only when somebody says so. -->
<script lang="ts">
  import { planOfDelete } from '../lib/plans';
  import { deploymentHref, router } from '../lib/router.svelte';
  import { projectPath, services, type Project } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { count } from '../lib/text';
  import ActButton from './ActButton.svelte';
  import PlanDialog from './PlanDialog.svelte';

  const { project }: { project: Project } = $props();
  let asking = $state(false);
  let volumes = $state(false);
  const why = $derived(volumes ? session.whyNot('admin') : null);

  async function remove(): Promise<void> {
    const { value } = await services.removeProject(project.name, volumes);
    router.go(value ? deploymentHref(value.id) : '/services');
  }
</script>

<div class="actions"><ActButton look="danger" why={session.whyNot('operator')} onclick={() => ((asking = true), (volumes = false))}>Remove project</ActButton></div>

{#if asking}
  <PlanDialog request={planOfDelete(projectPath(project.name), volumes && !why ? '?volumes=true' : '')} title="Remove the project {project.name}?" action={volumes ? `Remove ${count(project.services.length, 'service')} and ${count(project.volumes.length, 'volume')}` : `Remove ${count(project.services.length, 'service')}`} danger typed={project.name} {why} command="muster projects rm {shellQuote(project.name)}{volumes ? ' --volumes' : ''}" act={remove} onclose={() => (asking = false)}>
    {#if project.volumes.length > 0}
      <label><input type="radio" data-consent bind:group={volumes} value={false} /> <span>Keep {count(project.volumes.length, 'volume')}: {project.volumes.map((one) => one.name).join(', ')}. A later deployment can reuse {project.volumes.length === 1 ? 'it' : 'them'}.</span></label>
      <label><input type="radio" data-consent bind:group={volumes} value={true} /> <span>Move the project and its data to the trash. You can restore it from its page, or under Backups, until it expires.</span></label>
    {/if}
  </PlanDialog>
{/if}

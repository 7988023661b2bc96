<!-- Runs a shell command once, in a new container of a service. -->
<script lang="ts">
  import { router } from '../lib/router.svelte';
  import { services } from '../lib/services';
  import { shellQuote } from '../lib/shell';
  import { taskPath, tasks } from '../lib/tasks';
  import { Watched } from '../lib/watched.svelte';
  import ConfirmDialog from './ConfirmDialog.svelte';
  import Fault from './Fault.svelte';

  const { onclose }: { onclose: () => void } = $props();
  const choices = new Watched(async () => (await services.list()).items);
  void choices.now();
  let target = $state('');
  let script = $state('');

  async function run(): Promise<void> {
    const [project = '', service = ''] = target.split('/');
    router.go(taskPath((await tasks.run(project, service, { command: ['sh', '-c', script] })).value.id));
  }
</script>

<ConfirmDialog title="Run a one-off job" action="Run" command="muster jobs run {shellQuote(target || 'PROJECT/SERVICE')} -- sh -c {shellQuote(script || 'COMMAND')}" act={run} {onclose}>
  <Fault what="Could not load services" error={choices.error} />
  <label>Service
    <select class="field" required bind:value={target}>
      {#each choices.value ?? [] as { id, project, name } (id)}<option>{project}/{name}</option>{/each}
    </select>
  </label>
  <label>Shell command <input class="field mono" required bind:value={script} autocomplete="off" autocapitalize="none" spellcheck="false" /></label>
  <p class="muted">It runs in a new container with the service's image, environment, secrets and volumes.</p>
</ConfirmDialog>

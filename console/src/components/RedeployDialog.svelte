<!-- Deploys a project again from its stored files. -->
<script lang="ts">
  import { shellQuote } from '../lib/shell';
  import DeployDialog from './DeployDialog.svelte';

  const { project, onclose }: { project: string; onclose: () => void } = $props();
  let force = $state(true);
</script>

<DeployDialog
  title="Redeploy {project}?" {project} body={{ redeploy: {}, force, message: 'Redeploy' }} unchanged={{ why: 'Everything already runs as the files say.' }}
  command="muster projects redeploy {shellQuote(project)}{force ? ' --force' : ''}" {onclose}>
  <p>Deploys the stored files with the current variables and secrets.</p>
  <label><input type="checkbox" bind:checked={force} /> Recreate replicas even if unchanged</label>
</DeployDialog>

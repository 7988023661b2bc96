<!-- The demo's other two changes: a preview with its data diff, and an app's release that rolls back. -->
<script lang="ts">
  import { api } from '../lib/api';
  import { deploymentHref, projectHref, router } from '../lib/router.svelte';
  import type { Deployment } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { Submission } from '../lib/submission.svelte';
  import ActButton from './ActButton.svelte';
  import type { Demo } from './DemoFleet.svelte';
  import Fault from './Fault.svelte';
  import LazyPage from './LazyPage.svelte';

  /** `uid` is the agent to sample, and `config` what it runs. */
  const { app, draft, config, uid }: Pick<Demo, 'app' | 'draft'> & { config: string | undefined; uid: string | undefined } = $props();
  const loadPreview = () => import('./DemoPreview.svelte');
  let previewed = $state.raw<Record<string, unknown> | null>(null);
  const deploying = new Submission();

  const deploy = (project: string) => deploying.run(async () => {
    const { value } = await api.write<Deployment | null>('POST', '/dev/demo/app');
    router.go(value ? deploymentHref(value.id) : projectHref(project));
  });
</script>

<div class="tours">
  {#if uid}
    <div class="panel">
      <h2>See what a change does to your data</h2>
      <p>A draft masks e-mail addresses and drops health checks from made-up logs. It also has a mistake.</p>
      <ActButton why={session.whyNot('operator')} onclick={() => (previewed = { uid, config, draft })}>Preview the change</ActButton>
    </div>
  {/if}
  {#if app}
    <div class="panel">
      <h2>Try to break an app</h2>
      <p>
        {#if app.deployed}The next release of <a href={projectHref(app.project)}>{app.project}</a> crashes as it starts.{:else}Deploy a small shop, then come back to break it.{/if}
        {app.simulated ? 'Its host is simulated; the deployment and its rollback are real.' : "It runs in this machine's Docker, on 127.0.0.1:8480."}
      </p>
      <ActButton why={session.whyNot('operator')} busy={deploying.busy} onclick={() => deploy(app.project)}>{app.deployed ? 'Deploy a bad release' : 'Deploy the shop'}</ActButton>
      <Fault what="Could not deploy" error={deploying.error} />
    </div>
  {/if}
</div>
{#if previewed}{#key previewed}<LazyPage load={loadPreview} props={previewed} />{/key}{/if}

<style>
  .tours { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(320px, 100%), 1fr)); gap: var(--u4); }
  .panel { display: grid; justify-items: start; align-content: space-between; gap: var(--u2); padding: 20px var(--u6); }
</style>

<!-- Where a project differs from its commit or its files, and the way to end that. -->
<script lang="ts">
  import type { Schema } from '../lib/openapi';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import ActButton from './ActButton.svelte';
  import CommitName from './CommitName.svelte';
  import DeployDialog from './DeployDialog.svelte';
  import Notice from './Notice.svelte';

  const { project, origin, onchange }: { project: string; origin: Schema['ProjectOrigin']; onchange: () => void } = $props();
  const BODY = { redeploy: { reset: true }, message: 'End overrides' };
  /** An edit is in the stored files, so deploying those again does not end it. */
  const edits = $derived(origin.commit ? origin.overrides.filter(({ kind }) => kind === 'edited') : []);
  let asking = $state(false);
</script>

{#if origin.overrides.length > 0}
  <Notice title="The project differs from its {origin.commit ? 'repository' : 'files'}.">
    <ul aria-label="Overrides">
      {#each origin.overrides as { service, kind, commit } (`${service} ${kind}`)}
        <li>{service} was {kind} {#if commit}to <CommitName {...commit} />{/if}</li>
      {/each}
    </ul>
    <p>An override lasts until {origin.commit ? 'a commit changes its service' : 'its service is deployed anew'}, also if variables change.</p>
    {#if edits.length > 0 && !session.scope}<p>To drop edits and all other overrides, <a href="/sources">sync the Git source</a>.</p>{/if}
    {#if edits.length < origin.overrides.length}
      <div class="actions"><ActButton why={session.whyNot('operator')} onclick={() => (asking = true)}>End overrides</ActButton></div>
    {/if}
  </Notice>
{/if}

{#if asking}
  <DeployDialog
    title="End the overrides of {project}?" {project} body={BODY} unchanged={{ action: 'End overrides' }}
    command="muster projects redeploy {shellQuote(project)} --reset" onclose={() => ((asking = false), onchange())} />
{/if}

<style>
  ul { padding: var(--u1) 0; }
  .actions { padding-top: var(--u2); }
</style>

<!-- People, agents and programs: users, enrolment tokens, API tokens, registries, the cluster, the own password. What a role may not do says which role may. -->
<script lang="ts">
  import AccountSecurity from '../components/AccountSecurity.svelte';
  import ApiTokens from '../components/ApiTokens.svelte';
  import AppTelemetrySettings from '../components/AppTelemetrySettings.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import CiRules from '../components/CiRules.svelte';
  import EnrolTokens from '../components/EnrolTokens.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import RegistryList from '../components/RegistryList.svelte';
  import Section from '../components/Section.svelte';
  import ServerStatus from '../components/ServerStatus.svelte';
  import SignInSettings from '../components/SignInSettings.svelte';
  import UserList from '../components/UserList.svelte';
  import Webhooks from '../components/Webhooks.svelte';
  import { ROLE_WORDS, ROLES } from '../lib/access';
  import { api } from '../lib/api';
  import { scopeWords } from '../lib/scopes';
  import { session } from '../lib/session.svelte';
  import { curl } from '../lib/shell';
  import { oneLine } from '../lib/text';

  const { tab }: { tab?: string } = $props();
</script>

<svelte:head><title>Settings · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="Settings" summary="Signed in as {oneLine(session.user?.name ?? '')} ({session.user?.role}{session.scope ? ` of ${oneLine(scopeWords(session.scope), 200)}` : ''})" />
  <div class="parts">
    {#if tab === 'tokens'}
      <Section title="Enrolment tokens"><EnrolTokens /></Section>
      <Section title="API tokens"><ApiTokens /></Section>
      {#if !session.whyNot('admin')}<Section title="CI trust rules"><CiRules /></Section>{/if}
    {:else if tab === 'registries'}<Section title="Registry credentials"><RegistryList /></Section>
    {:else if tab === 'webhooks'}<Section title="Webhooks">{#if session.whyNot('admin')}<p class="muted small">{session.whyNot('admin')}</p>{:else}<Webhooks />{/if}</Section>
    {:else if tab === 'telemetry'}<AppTelemetrySettings />
    {:else if tab === 'server'}<ServerStatus />
    {:else if tab === 'account'}<AccountSecurity />
    {:else if tab === 'sign-in'}{#if session.whyNot('admin')}<p class="muted small">{session.whyNot('admin')}</p>{:else}<SignInSettings />{/if}
    {:else}
      <Section title="Users">
        {#if session.whyNot('admin')}<p class="muted small">{session.whyNot('admin')} Ask an admin to add or change users.</p>{:else}<UserList />{/if}
      </Section>
      <Section title="Roles" folded><dl class="small">{#each ROLES as role (role)}<dt>{role}</dt><dd class="muted">{ROLE_WORDS[role]}</dd>{/each}</dl></Section>
    {/if}
  </div>
  <AsCommand
    command="muster users create NAME --role operator" call={curl(window.location.origin, `${api.base}/users`)}
    more={[{ name: 'enrolment', text: 'muster tokens list' }, { name: 'token', text: 'muster api-tokens create LABEL --role viewer' }, { name: 'registry', text: 'muster registries set REGISTRY -u USER' }, { name: 'telemetry', text: 'muster telemetry set --endpoint URL' }, { name: 'webhooks', text: 'muster webhooks list' }]} />
</div>

<style>
  dl { display: grid; grid-template-columns: max-content minmax(0, 1fr); gap: 0 var(--u3); }
  .parts { display: grid; gap: var(--u8); grid-template-columns: minmax(0, 900px); }
</style>

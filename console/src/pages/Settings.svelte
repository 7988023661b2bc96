<!-- People, agents and programs: users, enrolment tokens, API tokens, registries, the own password. What a role may not do says which role may. -->
<script lang="ts">
  import ApiTokens from '../components/ApiTokens.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import EnrolTokens from '../components/EnrolTokens.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import PasswordForm from '../components/PasswordForm.svelte';
  import RegistryList from '../components/RegistryList.svelte';
  import Section from '../components/Section.svelte';
  import UserList from '../components/UserList.svelte';
  import Webhooks from '../components/Webhooks.svelte';
  import { ROLE_WORDS, ROLES } from '../lib/access';
  import { api } from '../lib/api';
  import { session } from '../lib/session.svelte';
  import { curl } from '../lib/shell';
  import { oneLine } from '../lib/text';
</script>

<svelte:head><title>Settings · Muster</title></svelte:head>

<div class="page">
  <header>
    <PageTitle title="Settings" summary="Signed in as {oneLine(session.user?.name ?? '')} ({session.user?.role})" />
    <dl class="muted small">{#each ROLES as role (role)}<dt>{role}</dt><dd>{ROLE_WORDS[role]}</dd>{/each}</dl>
  </header>
  <div class="parts">
    <Section title="Users">
      {#if session.whyNot('admin')}<p class="muted small">{session.whyNot('admin')} Ask an admin to add or change users.</p>{:else}<UserList />{/if}
    </Section>
    <Section title="Enrolment tokens"><EnrolTokens /></Section>
    <Section title="API tokens"><ApiTokens /></Section>
    <Section title="Registry credentials"><RegistryList /></Section>
    <Section title="Webhooks">{#if session.whyNot('admin')}<p class="muted small">{session.whyNot('admin')}</p>{:else}<Webhooks />{/if}</Section>
    <Section title="Change password"><PasswordForm /></Section>
  </div>
  <AsCommand
    command="muster users create NAME --role operator" call={curl(window.location.origin, `${api.base}/users`)}
    more={[{ name: 'enrolment', text: 'muster tokens list' }, { name: 'token', text: 'muster api-tokens create LABEL --role viewer' }, { name: 'registry', text: 'muster registries set REGISTRY -u USER' }, { name: 'webhooks', text: 'muster webhooks list' }]} />
</div>

<style>
  dl { display: grid; grid-template-columns: max-content minmax(0, 1fr); gap: 0 var(--u3); }
  .parts { display: grid; gap: var(--u8); grid-template-columns: minmax(0, 900px); }
</style>

<!-- Domains, their certificates and the ingress hosts that serve them. -->
<script lang="ts">
  import ActButton from '../components/ActButton.svelte';
  import DomainDialog from '../components/DomainDialog.svelte';
  import AsCommand from '../components/AsCommand.svelte';
  import DnsProvider from '../components/DnsProvider.svelte';
  import DomainCertificates from '../components/DomainCertificates.svelte';
  import DomainRuleList from '../components/DomainRuleList.svelte';
  import DomainTable from '../components/DomainTable.svelte';
  import Fault from '../components/Fault.svelte';
  import IngressDialog from '../components/IngressDialog.svelte';
  import KeyValues from '../components/KeyValues.svelte';
  import LazyPage from '../components/LazyPage.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import Prose from '../components/Prose.svelte';
  import Section from '../components/Section.svelte';
  import StatusMark from '../components/StatusMark.svelte';
  import Table from '../components/Table.svelte';
  import { api } from '../lib/api';
  import { attentionWords, concernTone } from '../lib/conditions';
  import { ingress, type Domain, type Ingress } from '../lib/ingress';
  import { hostHref, inScope } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { curl } from '../lib/shell';
  import { count, visible } from '../lib/text';
  import { Watched } from '../lib/watched.svelte';

  const COLUMNS = [{ id: 'name', head: 'Host', least: 110 }, { id: 'state', head: 'State', least: 120 }, { id: 'addresses', head: 'Addresses', least: 130, fold: 1, class: 'mono' }];
  const watched = new Watched(() => Promise.all([ingress.domains(), ingress.rules(), session.scope ? null : Promise.all([ingress.certificates(), ingress.status()])]));
  $effect(() => watched.follow('projects', 'hosts'));
  const ondone = () => watched.now();
  const loadCharts = () => import('../components/DomainCharts.svelte');
  let adding = $state(false);
  let editing = $state(false);

  function summary(domains: Domain[]): string {
    if (domains.length === 0) return 'No domains yet';
    return `${count(domains.length, 'domain')}; ${attentionWords(domains) || 'no problems'}.`;
  }
</script>

{#snippet cell(id: string, host: Ingress['hosts'][number])}
  {#if id === 'name'}<a href={hostHref(host)}>{host.name}</a> <span class="muted">{host.primary ? 'primary' : ''}</span>
  {:else if id === 'state'}<StatusMark kind="host" word={host.online ? 'online' : 'offline'} />{#if host.error}<bdi class="detail"><Prose text={visible(host.error)} /></bdi>{/if}
  {:else}{host.addresses.join(', ') || '–'}{/if}
{/snippet}

<svelte:head><title>Domains · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="Domains" summary={watched.value && summary(watched.value[0].filter(inScope))} tone={concernTone(watched.value?.[0].filter(inScope) ?? [])}>
    {#if watched.value}<ActButton look="primary" why={session.whyNot('operator')} onclick={() => (adding = true)}>Add domain</ActButton>{/if}
  </PageTitle>
  <Fault what="Could not load domains" error={watched.error} />
  {#if watched.value}
    {@const [domains, rules] = watched.value}
    <DomainTable domains={domains.filter(inScope)} {rules} {ondone} />
    {#if domains.some(inScope)}<Section title="Traffic" folded lazy><LazyPage load={loadCharts} props={{ domains: domains.filter(inScope) }} /></Section>{/if}
    {#if domains.length + rules.length > 0}<Section title="Access rules"><DomainRuleList {rules} {ondone} /></Section>{/if}
  {/if}
  {#if watched.value?.[2]}
    {@const [certificates, { hosts, settings }] = watched.value[2]}
    <div class="two">
      <div>
        <Section title="TLS certificates"><DomainCertificates {certificates} {ondone} /></Section>
        <Section title="DNS provider" folded><DnsProvider /></Section>
      </div>
      <div class="rail">
        <Section title="Ingress hosts" aside="point DNS at these addresses"><Table caption="Hosts" columns={COLUMNS} rows={hosts} key={(host) => host.id} {cell} none="No ingress hosts" /></Section>
        <Section title="Ingress settings" folded>
          <KeyValues facts={[
            { name: 'Ports', value: `HTTP ${settings.http_port}, HTTPS ${settings.https_port}` },
            { name: 'ACME directory', value: settings.acme_directory, code: true },
            { name: 'ACME contact', value: settings.acme_email || 'none' },
            { name: 'Trusted proxies', value: settings.trusted_proxies.join(', ') || 'none' },
          ]} />
          <div class="fields"><ActButton why={session.whyNot('admin')} onclick={() => (editing = true)}>Edit ingress settings</ActButton></div>
        </Section>
      </div>
    </div>
  {/if}
  <AsCommand command="muster domains list" call={curl(window.location.origin, `${api.base}/domains`)} more={[{ name: 'add', text: 'muster domains add shop.example.net shop/web' }]} />
</div>

{#if editing && watched.value?.[2]}<IngressDialog status={watched.value[2][1]} {ondone} onclose={() => (editing = false)} />{/if}
{#if adding}<DomainDialog {ondone} onclose={() => (adding = false)} />{/if}

<!-- Domains with their backend and certificate state, and why issuance failed. -->
<script lang="ts">
  import { ingress, routeName, rulesWords, type Domain, type DomainRules } from '../lib/ingress';
  import { serviceHref } from '../lib/router.svelte';
  import { session } from '../lib/session.svelte';
  import { shellQuote } from '../lib/shell';
  import { Submission } from '../lib/submission.svelte';
  import { absolute } from '../lib/time';
  import { count, oneLine, visible } from '../lib/text';
  import Age from './Age.svelte';
  import ConditionNotes from './ConditionNotes.svelte';
  import ConfirmButton from './ConfirmButton.svelte';
  import DomainRulesDialog from './DomainRulesDialog.svelte';
  import Fault from './Fault.svelte';
  import Prose from './Prose.svelte';
  import StatusMark from './StatusMark.svelte';
  import Table from './Table.svelte';

  const { domains, rules, ondone }: { domains: Domain[]; rules: DomainRules[]; ondone: () => void } = $props();
  const COLUMNS = [
    { id: 'name', head: 'Domain', least: 180 },
    { id: 'service', head: 'Service', least: 150, fold: 2 },
    { id: 'certificate', head: 'Certificate', least: 280, fold: 1 },
    { id: 'buttons', head: 'Actions', least: 140, fold: 3, label: '' },
  ];
  let editing = $state.raw<Domain | null>(null);
  const rulesOf = (domain: Domain) => rules.find((one) => routeName(one) === routeName(domain));
  const answering = (domain: Domain) => domain.conditions?.filter((condition) => condition.rule === 'domain_failing') ?? [];
  const ordering = new Submission();
  const retry = (name: string) => ordering.run(() => ingress.retry(name).finally(ondone));
</script>

{#snippet cell(id: string, domain: Domain)}
  {#if id === 'name'}
    {@const own = rulesOf(domain)}
    {#if domain.name.startsWith('*')}{routeName(domain)}{:else}<a href={domain.url} target="_blank" rel="noreferrer" data-row>{routeName(domain)}</a>{/if}
    {#if domain.source === 'compose'}<span class="detail">defined in the Compose file</span>{/if}
    {#if own}<bdi class="detail">{oneLine(rulesWords(own), 200)}</bdi>{/if}
    <ConditionNotes conditions={answering(domain)} />
  {:else if id === 'service'}
    <a href={serviceHref(domain.project, domain.service)}>{domain.project}/{domain.service}</a>
    <span class="detail">port {domain.port}, {count(domain.backends, 'backend')}</span>
    {#if answering(domain).some((condition) => condition.status === 'true')}<span class="detail">answers requests</span>{/if}
  {:else if id === 'certificate'}
    <StatusMark kind="certificate" word={domain.certificate_state} conditions={domain.conditions?.filter((condition) => condition.rule !== 'domain_failing')} />
    {#if domain.certificate}<span class="detail">Expiry: <Age time={domain.certificate.not_after} /></span>{/if}
    {#if domain.error}<bdi class="detail"><Prose text={visible(domain.error)} /></bdi>{/if}
    {#if domain.retry_at}<span class="detail">Next attempt: {absolute(domain.retry_at)}</span>{/if}
  {:else if !session.whyNot('operator')}
    <button type="button" class="button plain" aria-label="Access to {routeName(domain)}" onclick={() => (editing = domain)}>Access</button>
    {#if domain.error}<button type="button" class="button plain" aria-label="Retry {routeName(domain)}" onclick={() => retry(domain.name)}>Retry</button>{/if}
    <ConfirmButton
      label="Remove" look="plain danger" name="Remove {routeName(domain)}" offered={domain.source === 'manual'} title="Remove {routeName(domain)}?" action="Remove domain" danger
      command="muster domains rm {shellQuote(routeName(domain))}" act={() => ingress.removeDomain(domain).then(ondone)}>
      <p>Its requests will no longer reach {domain.project}/{domain.service}. The service keeps running.</p>
      {#if rulesOf(domain)}<p>Its access rules stay, and apply if you add it again.</p>{/if}
    </ConfirmButton>
  {/if}
{/snippet}

<Fault what="Could not order the certificate" error={ordering.error} />
<Table caption="Domain routes" columns={COLUMNS} rows={domains} key={routeName} {cell} none="Add a domain to serve a service over HTTPS." />

{#if editing}<DomainRulesDialog route={editing} rules={rulesOf(editing)} {ondone} onclose={() => (editing = null)} />{/if}

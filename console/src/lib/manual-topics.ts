// Which section of the manual explains a page, a failed request or a condition. Links carry only the question, as in
// /manual?page=/domains, so that these tables stay out of the first load.
import type { Schema } from './openapi';
import { routeOf, type Route } from './router.svelte';

/** By page, or by page and tab. */
export const PAGE_TOPICS: Partial<Record<Route['page'] | `${'settings' | 'alerts'}/${string}`, string>> = {
  overview: 'guide/concepts', agents: 'guide/configurations#select-agents', agent: 'guide/troubleshooting#an-agent-does-not-work', connect: 'guide/connecting-agents', certificates: 'guide/certificates',
  configs: 'guide/configurations', config: 'guide/configurations', revision: 'guide/configurations#save-a-configuration', edit: 'guide/configurations#save-a-configuration',
  'new-config': 'guide/configurations#save-a-configuration', secrets: 'guide/configurations#secrets', connections: 'reference/connection-profiles', connection: 'reference/connection-profiles',
  assignments: 'guide/configurations#assign-it', assignment: 'guide/rollouts', 'new-assignment': 'guide/rollouts#options', packages: 'guide/supervisor#upgrades', package: 'guide/supervisor#upgrades',
  usage: 'guide/usage', previews: 'guide/pull-requests', 'new-project': 'guide/deploy#deploy-from-git',
  services: 'guide/deploy', service: 'guide/deploy#restart-scale-and-stop', project: 'guide/variables', deploy: 'guide/deploy', deployments: 'guide/deploy', deployment: 'guide/deploy#rolling-updates',
  logs: 'guide/jobs#logs', terminal: 'guide/jobs#shell-and-tunnels', domains: 'guide/domains', volumes: 'guide/backups', jobs: 'guide/jobs#jobs', task: 'guide/jobs#failures', builds: 'guide/deploy#build-images',
  images: 'reference/images#registry', sources: 'guide/deploy#deploy-from-git', hosts: 'guide/hosts#manage-hosts', host: 'guide/hosts#manage-hosts', 'add-host': 'guide/hosts#add-a-host', mesh: 'guide/failover#connect-the-hosts',
  upgrades: 'guide/hosts#upgrade-hosts', activity: 'guide/access#audit-log',
  alerts: 'guide/alerts', 'alerts/holds': 'guide/safe-change#holds', 'alerts/rules': 'guide/alerts#rules', 'alerts/channels': 'guide/alerts#channels',
  settings: 'guide/access#users', 'settings/sign-in': 'guide/access#single-sign-on', 'settings/tokens': 'guide/access#api-tokens', 'settings/registries': 'guide/deploy#use-private-images',
  'settings/telemetry': 'guide/telemetry', 'settings/webhooks': 'guide/alerts#webhooks', 'settings/server': 'guide/operations', 'settings/account': 'guide/access#second-factor',
};

/** By HTTP status. Other failures are about the page's subject. */
export const STATUS_TOPICS: Record<string, string> = {
  403: 'guide/access#roles', 500: 'guide/troubleshooting#the-server-does-not-start-or-is-not-ready', 503: 'guide/operations#health-checks',
};

export const RULE_TOPICS: Record<Schema['AlertRuleName'], string> = {
  agents_gone: 'guide/troubleshooting#an-agent-does-not-connect', agents_unhealthy: 'guide/troubleshooting#an-agent-does-not-work', agents_not_delivering: 'guide/troubleshooting#an-agent-does-not-work',
  agents_not_configured: 'guide/configurations#states', agents_drifted: 'guide/configurations#drift', agents_pending: 'guide/certificates#approve-new-agents',
  source_silent: 'guide/usage#find-what-went-silent-or-floods', source_flooding: 'guide/usage#find-what-went-silent-or-floods', scrape_target_down: 'reference/usage#scrape-targets',
  data_lost: 'guide/loss',
  rollout_failed: 'guide/rollout-stopped', rollout_stalled: 'guide/rollouts#results',
  service_down: 'guide/site-down', service_degraded: 'guide/troubleshooting#a-service-is-down-or-unreachable',
  deployment_failed: 'guide/undo#automatic-rollback', image_outdated: 'guide/deploy#follow-an-image-tag', image_check_failed: 'guide/deploy#follow-an-image-tag', job_failed: 'guide/jobs#failures',
  certificate_expiring: 'guide/domains#certificates', volume_shared: 'reference/storage#one-writer-per-volume', volume_missing: 'guide/backups#health', backup_overdue: 'guide/backups#health',
  reindex_failed: 'reference/database-upgrades#postgresql-collation',
  service_memory_high: 'guide/charts#memory-alerts', host_memory_high: 'guide/charts#memory-alerts',
  domain_failing: 'guide/domains#when-a-domain-fails',
  backup_lagging: 'guide/point-in-time#if-the-log-cannot-be-stored',
  restore_test_failed: 'guide/backups#restore-tests', host_offline: 'guide/failover#when-a-host-goes-offline', disk_filling: 'reference/images#image-cleanup',
  host_degraded: 'guide/troubleshooting#a-host-has-a-problem', git_sync_failed: 'guide/deploy#when-a-commit-does-not-deploy', change_held: 'guide/safe-change#holds', channel_failing: 'guide/alerts#delivery',
  setup_incomplete: 'guide/install#finish-the-set-up',
  server_disk_filling: 'guide/troubleshooting#the-server-does-not-start-or-is-not-ready', server_degraded: 'guide/troubleshooting#the-server-does-not-start-or-is-not-ready',
};

/** The section for the `rule`, `status` and `page` of a query string, or else the table of contents. */
export function topicOf(search: string): string {
  const query = new URLSearchParams(search);
  const route = routeOf(query.get('page') ?? '/manual');
  const lookUp = (topics: object, key: string | null): string | undefined => new Map(Object.entries(topics)).get(key ?? '');
  return lookUp(RULE_TOPICS, query.get('rule')) ?? lookUp(STATUS_TOPICS, query.get('status'))
    ?? lookUp(PAGE_TOPICS, 'tab' in route ? `${route.page}/${route.tab}` : null) ?? PAGE_TOPICS[route.page] ?? 'README';
}

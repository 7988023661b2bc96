// Which section of the manual explains a page, a failed request or a condition. Links carry only the question, as in
// /manual?page=/domains, so that these tables stay out of the first load.
import type { Schema } from './openapi';
import { routeOf, type Route } from './router.svelte';

/** By page, or by page and tab. */
export const PAGE_TOPICS: Partial<Record<Route['page'] | `${'settings' | 'alerts'}/${string}`, string>> = {
  overview: 'guide/concepts', agents: 'guide/configurations#select-agents', agent: 'guide/agent-conditions', connect: 'guide/connecting-agents', certificates: 'guide/certificates',
  configs: 'guide/configurations', config: 'guide/configurations', revision: 'guide/configurations#save-a-configuration', edit: 'guide/configurations#save-a-configuration',
  'new-config': 'guide/recipe-backends', secrets: 'guide/secrets', connections: 'guide/connections', connection: 'guide/connections#all-settings',
  assignments: 'guide/configurations#preview-and-assign', assignment: 'guide/rollouts', 'new-assignment': 'guide/rollouts#options', packages: 'guide/packages', package: 'guide/packages#roll-it-out',
  'new-project': 'guide/git#deploy-a-project',
  services: 'guide/hosts', service: 'guide/hosts#scale-and-roll-back', project: 'guide/redeploy', deploy: 'guide/compose', deployments: 'guide/hosts#deploy', deployment: 'guide/hosts#rolling-updates',
  logs: 'guide/hosts#view-status-and-logs', terminal: 'guide/exec', domains: 'guide/domains', volumes: 'guide/backups', jobs: 'guide/jobs', task: 'guide/jobs#failures', builds: 'guide/builds',
  images: 'guide/registry', sources: 'guide/git', hosts: 'guide/hosts#manage-hosts', host: 'guide/hosts#manage-hosts', 'add-host': 'guide/host-agent#join-a-host', mesh: 'guide/mesh',
  upgrades: 'guide/host-upgrades', activity: 'guide/access#audit-log',
  alerts: 'guide/alerts', 'alerts/holds': 'guide/holds', 'alerts/rules': 'guide/alerts#rules', 'alerts/channels': 'guide/alerts#channels',
  settings: 'guide/access#users', 'settings/sign-in': 'guide/sign-in', 'settings/tokens': 'guide/access#api-tokens', 'settings/registries': 'guide/registry#credentials-for-other-registries',
  'settings/telemetry': 'guide/app-telemetry', 'settings/webhooks': 'guide/webhooks', 'settings/server': 'guide/operations', 'settings/account': 'guide/sign-in#second-factor',
};

/** By HTTP status. Other failures are about the page's subject. */
export const STATUS_TOPICS: Record<string, string> = {
  403: 'guide/access#roles', 500: 'guide/troubleshooting#the-server-does-not-start-or-is-not-ready', 503: 'guide/operations#health-checks',
};

export const RULE_TOPICS: Record<Schema['AlertRuleName'], string> = {
  agents_gone: 'guide/troubleshooting#an-agent-does-not-connect', agents_unhealthy: 'guide/agent-conditions', agents_not_delivering: 'guide/agent-conditions',
  agents_not_configured: 'guide/configurations#states', agents_drifted: 'guide/configurations#drift', agents_pending: 'guide/approvals',
  rollout_failed: 'guide/rollouts#when-a-gate-fails', rollout_stalled: 'guide/rollouts#results',
  service_down: 'guide/troubleshooting#a-service-is-down-or-unreachable', service_degraded: 'guide/troubleshooting#a-service-is-down-or-unreachable',
  deployment_failed: 'guide/hosts#automatic-rollback', image_outdated: 'guide/image-updates', image_check_failed: 'guide/image-updates#check-on-a-schedule', job_failed: 'guide/jobs#failures',
  certificate_expiring: 'guide/domains#certificates', volume_shared: 'guide/storage#one-writer-per-volume', volume_missing: 'guide/backups#health', backup_overdue: 'guide/backups#health',
  restore_test_failed: 'guide/backups#restore-tests', host_offline: 'guide/failover#when-a-host-goes-offline', disk_filling: 'reference/deployments#image-cleanup',
  host_degraded: 'guide/troubleshooting#a-host-has-a-problem', git_sync_failed: 'guide/git#when-a-commit-does-not-deploy', change_held: 'guide/holds', channel_failing: 'guide/alerts#delivery',
  server_disk_filling: 'guide/status#the-server', server_degraded: 'guide/status#the-server',
};

/** The section for the `rule`, `status` and `page` of a query string, or else the table of contents. */
export function topicOf(search: string): string {
  const query = new URLSearchParams(search);
  const route = routeOf(query.get('page') ?? '/manual');
  const lookUp = (topics: object, key: string | null): string | undefined => new Map(Object.entries(topics)).get(key ?? '');
  return lookUp(RULE_TOPICS, query.get('rule')) ?? lookUp(STATUS_TOPICS, query.get('status'))
    ?? lookUp(PAGE_TOPICS, 'tab' in route ? `${route.page}/${route.tab}` : null) ?? PAGE_TOPICS[route.page] ?? 'README';
}

// The audit trail as the API has it, and its entries in words.
import { api } from './api';
import type { Schema } from './openapi';
import { configHref, deploymentHref, hostHref, projectHref, serviceHref } from './router.svelte';
import { plain } from './text';
import { absolute } from './time';

export type AuditItem = Schema['AuditItem'];

export const FILTERS = ['actor', 'action', 'object', 'since', 'until'] as const;

export const audit = {
  list: (filter: Record<string, string>): Promise<Schema['AuditPage']> => api.get(`/audit?${new URLSearchParams(Object.entries(filter).filter(([, value]) => value))}`),
};

const PAGES: Record<string, string> = {
  user: '/settings', 'api-token': '/settings/tokens', token: '/settings/tokens', webhook: '/settings/webhooks', registry: '/settings/registries', 'config-secret': '/secrets', 'ingress-certificate': '/domains',
  'alert-channel': '/alerts/channels', 'alert-rule': '/alerts/rules', silence: '/alerts', source: '/sources', 'sso-group': '/settings/sign-in', 'ci-rule': '/settings/tokens',
  'app-telemetry': '/settings/telemetry',
};

/** The page of the console for the object of an entry; null when it has none. */
export function objectHref(object: string): string | null {
  const [kind, ...rest] = object.split('/');
  const id = rest.join('/');
  if (!id) return kind === 'agents' ? '/agents' : null;
  if (kind === 'config') return configHref(id);
  if (kind === 'package' || kind === 'connection') return configHref(`${kind}/${rest[0]}`);
  if (kind === 'assignment') return `/assignments/${encodeURIComponent(id)}`;
  if (kind === 'host') return hostHref({ name: id });
  if (kind === 'agent') return `/agents/${encodeURIComponent(id)}`;
  if (kind === 'image' || kind === 'volume') return `/${kind}s`;
  if (kind === 'backup' || kind === 'backup-target') return '/backups';
  if (kind === 'task') return `/tasks/${encodeURIComponent(id)}`;
  if (kind === 'host-upgrade') return '/upgrades';
  if (kind === 'domain') return '/domains';
  if (kind === 'join-token') return '/hosts/add';
  if (kind === 'project') return projectHref(id);
  if (kind === 'service' && rest[0] && rest[1]) return serviceHref(rest[0], rest[1]);
  if (kind === 'deployment') return deploymentHref(id);
  return PAGES[kind ?? ''] ?? null;
}

/** What was done, as people say it, with what comes after the object where that is parted. The API's word is shown beside. */
const DONE: Record<string, string> = {
  'agent.forget': 'forgot', 'agent.label': 'labelled', 'agent.pin': 'pinned', 'agent.preview': 'previewed a draft on', 'agent.sample': 'sampled',
  'agent.sample_delete': 'deleted a sample of', 'agent.sample_update': 'changed a sample of', 'agent.unpin': 'unpinned', 'api-token.create': 'created', 'api-token.revoke': 'revoked',
  'assignment.abort': 'aborted', 'assignment.change': 'changed', 'assignment.clear': 'started clearing', 'assignment.cleared': 'cleared', 'assignment.create': 'created',
  'assignment.delete': 'deleted', 'assignment.done': 'finished', 'assignment.pair': 'paired a build with a revision of', 'assignment.pause': 'paused', 'assignment.release': 'released a batch of', 'assignment.resume': 'resumed',
  'assignment.set-revision': 'set the revision of', 'config.create': 'created', 'config.delete': 'deleted', 'config.describe': 'described', 'config.import': 'imported',
  'config.validate': 'validated a draft on', 'config.revise': 'saved a revision of', 'deployment.abort': 'aborted', 'deployment.done': 'finished', 'deployment.fail': 'started rolling back', 'deployment.rolled-back': 'rolled back', 'host.change': 'changed', 'host.join': 'registered', 'host.remove': 'removed', 'join-token.create': 'created',
  'join-token.revoke': 'revoked', 'label.change': 'changed the labels of', 'project.adopt': 'adopted', 'project.deploy': 'deployed', 'project.remove': 'removed', 'registry.remove': 'removed', 'registry.set': 'set',
  'secret.remove': 'removed', 'secret.set': 'set', 'service.remove': 'removed', 'service.rollback': 'rolled back', 'project.rollback': 'rolled back', 'service.scale': 'scaled', 'session.begin': 'signed in', 'session.end': 'signed out',
  'token.create': 'created', 'token.revoke': 'revoked', 'user.change': 'changed', 'user.change-password': 'changed the password of', 'user.create': 'added', 'user.delete': 'deleted',
  'user.revoke-session': 'ended a session of', 'user.reset-login': 'reset the login of', 'view.create': 'saved', 'view.delete': 'deleted',
  'agent.approve': 'approved', 'agent.reject': 'rejected', 'agent.revoke': 'revoked', 'agent.reset': 'reset', 'agent.rotate': 'rotated the credential of',
  'agent.issue': 'issued a credential to', 'agent.restart': 'restarted', 'agent.send': 'sent a message to', 'trust.update': 'updated', 'token.rotate': 'rotated',
  'connection.set': 'saved', 'connection.delete': 'deleted', 'package.upload': 'uploaded', 'package.delete': 'deleted', 'package.sign': 'signed', 'package.set-key': 'set',
  'host.drain': 'drained', 'host.undrain': 'undrained', 'host.failover': 'failed over', 'host.fence': 'fenced', 'host.take-over': 'took over', 'host.rotate-token': 'requested a new token for', 'host.confirm-token': 'rotated the token of', 'host.return': 'recorded the return of',
  'host.mesh': 'changed the mesh settings of', 'domain.add': 'added', 'domain.remove': 'removed', 'domain.retry': 'retried the certificate of', 'ingress.change': 'changed',
  'ingress-certificate.issue': 'obtained', 'ingress-certificate.upload': 'uploaded', 'ingress-certificate.remove': 'deleted',
  'assignment.approve': 'approved a stage of', 'assignment.await-approval': 'requested approval for', 'assignment.failure': 'tolerated a failure in',
  'assignment.reopen': 'continued', 'hold.release': 'approved', 'hold.discard': 'rejected', 'user.take-over': 'took over the objects of',
  'assignment.rollback': 'started rolling back', 'assignment.rolled-back': 'rolled back',
  'build.start': 'started a build in', 'build.cancel': 'cancelled build', 'job.run': 'ran a job of', 'job.cancel': 'cancelled job',
  'image.push': 'pushed', 'image.delete': 'deleted', 'image.prune': 'pruned', 'volume.delete': 'deleted',
  'trash.restore': 'restored', 'trash.purge': 'purged', 'trash.expire': 'purged the expired',
  'backup.start': 'started a backup of', 'backup.delete': 'deleted', 'backup.expire': 'expired', 'backup-key.export': 'exported', 'backup-key.import': 'imported',
  'backup.download': 'downloaded from a backup of', 'backup.import': 'uploaded a dump for', 'restore.file': 'restored a file in',
  'setup.dismiss': 'dismissed', 'setup.undismiss': 'reopened',
  'backup-schedule.declare': 'applied x-muster.backup to', 'restore-test.start': 'started a restore test of',
  'backup-schedule.set': 'scheduled backups of', 'backup-schedule.delete': 'removed the backup schedule of', 'backup-target.set': 'set', 'backup-target.scan': 'scanned', 'backup-target.delete': 'removed',
  'move.start': 'started a move of', 'move.switch': 'switched the host of', 'move.return': 'began to move back', 'move.cancel': 'cancelled the move of', 'move.end': 'recorded the end of the move of',
  'restore.start': 'started a restore in', 'restore.switch': 'switched to restored volumes in', 'restore.cancel': 'cancelled a restore in', 'restore.undo': 'undid a restore in', 'restore.fail': 'recorded a failed restore in',
  'agent-binary.upload': 'uploaded', 'host-upgrade.start': 'started', 'host-upgrade.cancel': 'cancelled', 'host-upgrade.end': 'finished',
  'service.exec': 'ran a command in', 'service.port-forward': 'forwarded a port of', 'webhook.create': 'created', 'webhook.delete': 'deleted', 'webhook.test': 'tested',
  'approval-rule.create': 'created', 'approval-rule.delete': 'deleted', 'client-ca.create': 'created', 'client-ca.retire': 'retired', 'database.rewind': 'detected lost changes in', 'registry.grant': 'changed the grants of',
  'alert-channel.create': 'created', 'alert-channel.set': 'changed', 'alert-channel.delete': 'deleted', 'alert-channel.test': 'tested', 'alert-rule.set': 'changed', 'silence.create': 'created', 'silence.delete': 'ended',
  'sso-provider.set': 'set', 'sso-provider.delete': 'removed', 'sso-group.set': 'mapped', 'sso-group.delete': 'removed', 'password-login.set': 'changed', 'ci-rule.create': 'created', 'ci-rule.delete': 'deleted',
  'user.enable-totp': 'set up a second factor for', 'user.disable-totp': 'removed the second factor of',
  'domain-rules.change': 'changed the access rules of', 'domain-rules.remove': 'removed the access rules of', 'dns-provider.set': 'set', 'dns-provider.remove': 'removed',
  'source.set': 'set', 'source.add': 'added a database or a volume to', 'source.remove': 'removed', 'source.sync': 'synced', 'source.request-sync': 'requested a sync of', 'source.approve': 'approved a commit of',
  'source.pause': 'paused', 'source.resume': 'resumed', 'source.deploy': 'chose a commit for', 'source.promote': 'promoted a commit to',
  'preview.create': 'started', 'preview.update': 'updated', 'preview.reset': 'reset', 'preview.remove': 'started removing', 'preview.purge': 'removed',
  'project.export': 'read the source of', 'project.set-variables': 'changed the variables of', 'project.set-kind': 'set the kind of', 'project.receive-data': "brought production's data into", 'service.restart': 'restarted', 'service.stop': 'stopped', 'service.start': 'started',
  'project.restart': 'restarted', 'project.stop': 'stopped', 'project.start': 'started',
  'deployment.approve': 'approved a canary stage of', 'project.update-images': 'updated the images of', 'app-telemetry.set': 'changed',
};

/** What a filter can be, with the words that it is known by. */
export const ACTIONS = Object.keys(DONE);

/** An action that this console does not know is told as it came. */
export function actionWords(action: string): string {
  return DONE[action] ?? action;
}

/** "created rollout", for a list of actions; where the words say of what already, no more. */
export function actionSentence(action: string): string {
  const [kind = ''] = action.split('.');
  return kind === 'session' ? actionWords(action) : `${actionWords(action)} ${objectWords(OBJECTS[action] ?? OBJECTS[kind] ?? kind)}`;
}

/** What actions are about, where their name does not say. */
const OBJECTS: Record<string, string> = {
  'backup.download': 'volume', 'backup.import': 'volume', 'restore.file': 'volume',
  agent_binary: 'agent-binary', host_upgrade: 'host-upgrade',
  'domain-rules': 'domain', label: 'agent', 'build.cancel': 'task', 'build.start': 'project', 'job.cancel': 'task', 'job.run': 'service', restore: 'project', 'backup.start': 'volume', 'backup-schedule': 'volume', 'restore-test': 'volume',
};
const KINDS: Record<string, string> = {
  'agent-binary': 'agent binary', 'backup-key': 'backup key', 'package-key': 'package key', 'backup-target': 'backup target', 'host-upgrade': 'host upgrade',
  setup: 'set-up item', assignment: 'rollout', config: 'configuration', 'api-token': 'API token', token: 'enrolment token', 'join-token': 'join token', 'config-secret': 'secret', 'ingress-certificate': 'certificate',
  'alert-channel': 'alert channel', 'alert-rule': 'alert rule', 'approval-rule': 'approval rule', 'client-ca': 'client CA', 'ci-rule': 'CI rule', 'dns-provider': 'DNS provider',
  'sso-provider': 'identity provider', 'sso-group': 'group', 'password-login': 'password login', 'app-telemetry': 'app telemetry',
};

/** "configuration web", "rollout 7". */
export function objectWords(object: string): string {
  const [kind = '', ...rest] = object.split('/');
  return [KINDS[kind] ?? kind, rest.join('/')].filter(Boolean).join(' ');
}

/** A value for people: a moment that is stored in milliseconds is a time, a mapping is its pairs. */
function text(field: string, value: unknown): string | null {
  if (value === undefined || value === null) return null;
  if (field.endsWith('_at') && typeof value === 'number' && value > 0) return absolute(new Date(value).toISOString());
  if (field.endsWith('_ms') && typeof value === 'number') return `${value / 1000} s`;
  if (typeof value === 'boolean') return value ? 'yes' : 'no';
  if (field.endsWith('percent')) return `${JSON.stringify(value)} %`;
  if (typeof value === 'string') return value || null;
  if (Array.isArray(value) && value.every((one) => typeof one === 'string')) return value.join(', ') || 'none';
  if (typeof value === 'object' && Object.values(value).every((one) => typeof one !== 'object' || Array.isArray(one)) && !Array.isArray(value)) return Object.entries(value).map(([key, one]) => `${key}=${one}`).join(', ') || 'none';
  return plain(value);
}

/** "batch percent" is a batch. */
const fieldWords = (field: string): string => field.replace(/_(?:percent|at|ms)$/, '').replaceAll('_', ' ');

/** What an entry changed, field by field; a value that stayed is left out. */
export function changed(before: unknown, after: unknown): { field: string; from: string | null; to: string | null }[] {
  const fields = (value: unknown): Record<string, unknown> => (typeof value === 'object' && value !== null && !Array.isArray(value) ? (value as Record<string, unknown>) : value === null || value === undefined ? {} : { value });
  const [old, fresh] = [fields(before), fields(after)];
  return [...new Set([...Object.keys(old), ...Object.keys(fresh)])]
    .map((field) => ({ field: fieldWords(field), from: text(field, old[field]), to: text(field, fresh[field]) }))
    .filter(({ from, to }) => from !== to);
}

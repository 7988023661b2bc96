// The overview's "Needs attention" list: everything that a person should look at, from both products, the worst first.
import { alertHref, type Alert } from './alerts';
import { api, type AgentPage, type Assignment, type Overview } from './api';
import { assignments } from './assignments';
import { isCritical, problemsOf } from './host-words';
import type { Host } from './hosts';
import { routeName, type Domain } from './ingress';
import { pausedAt, revisionLabel } from './rollout-words';
import { agentHref, assignmentHref, deploymentHref, hostHref, serviceHref } from './router.svelte';
import { fullName, isAsMeant, stateWords } from './service-words';
import type { Deployment, Service } from './services';
import { session } from './session.svelte';
import { taskName, taskPath, type Job } from './tasks';
import { count } from './text';
import type { TrustStatus } from './trust';
import type { Volume } from './volumes';

export interface Concern {
  tone: 'bad' | 'warn';
  title: string;
  href: string;
  detail?: string | null;
  /** When it began, where the server says. */
  at?: string | null;
}

/** A source that could not be read is null. */
export interface Sources {
  alerts: Alert[] | null;
  assignments: Assignment[] | null;
  agents: AgentPage | null;
  approvals: Pick<TrustStatus, 'pending'> | null;
  hosts: Host[] | null;
  services: Service[] | null;
  deployments: Deployment[] | null;
  domains: Domain[] | null;
  jobs: Job[] | null;
  volumes: Volume[] | null;
}

const orNull = <T>(read: Promise<T>): Promise<T | null> => read.catch(() => null);
/** Not through each feature's client, which would add all of them to the first load. */
const list = <T>(path: string): Promise<T[] | null> => orNull(api.get<{ items: T[] }>(path).then(({ items }) => items));

async function allAssignments(): Promise<Assignment[]> {
  let page = await assignments.list({ limit: '500' });
  const all = [...page.items];
  while (page.next_cursor) all.push(...(page = await assignments.list({ limit: '500', cursor: page.next_cursor })).items);
  return all;
}

export async function readFleet(): Promise<Pick<Sources, 'assignments' | 'agents' | 'approvals'>> {
  const pending = session.scope ? api.get<{ items: unknown[] }>('/trust/agents?state=pending&limit=100').then(({ items }) => ({ pending: items.length })) : api.get<TrustStatus>('/trust');
  const [all, agents, approvals] = await Promise.all([orNull(allAssignments()), orNull(api.agents('health=unhealthy&state=connected&limit=3')), orNull(pending)]);
  return { assignments: all, agents, approvals };
}

export async function readHosting(): Promise<Omit<Sources, 'assignments' | 'agents' | 'approvals'>> {
  const [hosts, services, deployments, domains, jobs, volumes, alerts] = await Promise.all([
    list<Host>('/hosts'), list<Service>('/services'), list<Deployment>('/deployments?limit=200'), list<Domain>('/domains'), list<Job>('/jobs'), list<Volume>('/volumes'), list<Alert>('/alerts'),
  ]);
  return { hosts, services, deployments, domains, jobs, volumes, alerts };
}

function ofRollout(one: Assignment): Concern[] {
  const title = `The rollout of ${one.config} ${revisionLabel(one)}`;
  const detail = one.pause && (one.pause.agent ? `${pausedAt(one.pause)}: ${one.pause.text}` : one.pause.text);
  const about = { href: assignmentHref(one.id), at: one.updated_at, detail };
  if (one.state === 'rolled back') return [{ ...about, tone: 'bad', title: `${title} was rolled back` }];
  if (one.state === 'rolling back') return [{ ...about, tone: 'bad', title: `${title} is being rolled back` }];
  if (one.state === 'paused') return [{ ...about, tone: one.pause?.kind === 'operator' ? 'warn' : 'bad', title: `${title} is paused` }];
  if (one.stage?.phase === 'awaiting approval') return [{ ...about, tone: 'warn', title: `${title} awaits approval` }];
  // The overview counts only failures of configurations.
  const failed = one.kind !== 'config' && one.progress.failed > 0;
  return failed ? [{ ...about, tone: 'bad', title: `${title} failed on ${count(one.progress.failed, 'agent')}` }] : [];
}

function ofAgents({ agents, config, failures }: Overview, unhealthy: AgentPage | null, pending: number): Concern[] {
  const are = (amount: number, what: string): string => `${count(amount, 'agent')} ${amount === 1 ? 'is' : 'are'} ${what}`;
  const names = unhealthy?.items.map(({ name, host }) => [name ?? 'unnamed agent', host].filter(Boolean).join(' on ')) ?? [];
  const ill = unhealthy?.total ?? 0;
  const only = ill === 1 && unhealthy?.items[0];
  const all: [number, Concern][] = [
    [config.failed, { tone: 'bad', title: `${count(config.failed, 'agent')} failed to apply a configuration`, href: '/agents?config_state=failed', detail: failures.slice(0, 2).map(({ error }) => error).join('; ') }],
    [ill, { tone: 'bad', title: are(ill, 'unhealthy'), href: only ? agentHref(only.instance_uid) : '/agents?health=unhealthy&state=connected', detail: names.join(', ') + (ill > names.length ? ' and more' : '') }],
    [agents.silent, { tone: 'warn', title: are(agents.silent, 'silent'), href: '/agents?state=silent', detail: 'connected, but the heartbeat is overdue' }],
    [config.drifted, { tone: 'warn', title: `${count(config.drifted, 'agent')} drifted from the assigned configuration`, href: '/agents?config_state=drifted' }],
    [pending, { tone: 'warn', title: are(pending, 'pending approval'), href: '/certificates' }],
  ];
  return all.filter(([amount]) => amount > 0).map(([, concern]) => concern);
}

function ofHosting({ hosts: all, services: running, deployments, domains, jobs, volumes: stored }: Sources): Concern[] {
  const latest = deployments?.filter((one) => one === deployments.find(({ project }) => project === one.project)) ?? [];
  return [
    ...(all ?? []).filter((host) => host.problems.length > 0).map((host): Concern => ({
      tone: isCritical(host) ? 'bad' : 'warn', title: `Host ${host.name} ${host.state === 'offline' ? 'is offline' : `has ${count(problemsOf(host).length, 'problem')}`}`,
      href: hostHref(host), detail: problemsOf(host).join('; '), at: host.state === 'offline' ? host.since : null,
    })),
    ...(running ?? []).filter((one) => !isAsMeant(one) && one.state !== 'updating').map((one): Concern => ({
      tone: one.state === 'failed' ? 'bad' : 'warn', title: `${fullName(one)} ${stateWords(one)}`, href: serviceHref(one.project, one.name),
      detail: one.state === 'stranded' ? null : one.replicas.find(({ reason }) => reason)?.reason,
    })),
    ...latest.filter((one) => one.state.startsWith('roll') && running?.some(({ project }) => project === one.project) !== false).map((one): Concern => ({
      tone: 'bad', title: `The last deployment of ${one.project} ${one.state === 'rolled back' ? 'was' : 'is being'} rolled back`, href: deploymentHref(one.id), detail: one.reason, at: one.finished_at,
    })),
    ...(domains ?? []).filter((one) => one.error || one.certificate_state === 'expired').map((one): Concern => ({
      tone: ['valid', 'renewing'].includes(one.certificate_state) ? 'warn' : 'bad', title: `The certificate of ${routeName(one)} ${one.certificate_state === 'expired' ? 'has expired' : 'could not be ordered'}`, href: '/domains', detail: one.error,
    })),
    ...(jobs ?? []).flatMap(({ last_run: run }): Concern[] => (run && ['failed', 'timed_out', 'lost'].includes(run.state)
      ? [{ tone: 'warn', title: `The last run of ${taskName(run)} failed`, href: taskPath(run.id), detail: run.error, at: run.finished_at }] : [])),
    ...(stored ?? []).flatMap(({ project, name, last_backup: backup }): Concern[] => (backup && ['failed', 'missing'].includes(backup.state)
      ? [{ tone: 'bad', title: `The last backup of ${project}/${name} ${backup.state === 'failed' ? 'failed' : 'is missing'}`, href: `/volumes?project=${project}`, detail: backup.error, at: backup.finished_at }] : [])),
  ];
}

/** Firing alerts, except those about something that is listed already. */
function ofAlerts(all: Alert[], listed: Concern[]): Concern[] {
  return all
    .filter((one) => one.state === 'firing' && !one.clear_since && !one.silenced_until && one.inhibited_by === null && !['agents_unhealthy', 'job_failed'].includes(one.rule))
    .map((one): Concern => ({ tone: one.severity === 'critical' ? 'bad' : 'warn', title: one.summary, href: alertHref(one), at: one.started_at }))
    .filter(({ href }) => !listed.some((other) => other.href === href));
}

export function concerns(overview: Overview, sources: Sources): Concern[] {
  const unread = Object.entries(sources).filter(([, value]) => value === null).map(([name]) => name);
  const all: Concern[] = [
    ...(unread.length > 0 ? [{ tone: 'warn', title: `Could not check ${unread.join(', ')}`, href: '/settings/server' } as const] : []),
    ...(sources.assignments ?? []).flatMap(ofRollout), ...ofAgents(overview, sources.agents, sources.approvals?.pending ?? 0), ...ofHosting(sources),
  ];
  all.push(...ofAlerts(sources.alerts ?? [], all));
  return [...all.filter(({ tone }) => tone === 'bad'), ...all.filter(({ tone }) => tone === 'warn')];
}

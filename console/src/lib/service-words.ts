// What services, deployments and plans are in words. The words for states are those of states.ts.
import { needsAttention } from './conditions';
import type { DeployedService, Deployment, Plan, Replica, Service } from './services';
import { count, number, oneLine, shortDigests } from './text';
import { span } from './time';

/** What a replica is called: "web-3" inside its service or project, "shop/web-3" elsewhere. */
export const replicaName = (replica: Pick<Replica, 'service' | 'number'>): string => `${replica.service}-${replica.number}`;
export const fullReplicaName = (replica: Pick<Replica, 'project' | 'service' | 'number'>): string => `${replica.project}/${replicaName(replica)}`;

export const fullName = (service: Pick<Service, 'project' | 'name'>): string => `${service.project}/${service.name}`;

/** Whether it is as it should be; a service that should have no replica is, too. */
export function isAsMeant(service: Pick<Service, 'state' | 'conditions'>): boolean {
  return ['healthy', 'running', 'completed', 'stopped'].includes(service.state) && !needsAttention(service);
}

/** Whether it has a release or is getting one. A project in the trash keeps its services, without any. */
export const isDeployed = ({ release, wanted }: Pick<Service, 'release' | 'wanted'>): boolean => release !== null || wanted > 0;

/** How a service is, after its name: "is being updated". */
export function stateWords(service: Service): string {
  const some = `${number(service.ready)} of ${count(service.wanted, 'replica')}`;
  switch (service.state) {
    case 'running':
    case 'healthy': return `is running ${service.wanted === 1 ? 'with 1 replica' : `with ${number(service.wanted)} replicas`}`;
    case 'updating': return `is being updated, ${some} ready`;
    case 'degraded': return `is degraded, ${some} ready`;
    case 'failed': return service.wanted === 1 ? 'is down: its replica is not ready' : `is down: 0 of ${number(service.wanted)} replicas ready`;
    case 'stranded': return `is stranded: ${service.waits_for ? oneLine(service.waits_for) : 'its hosts are offline'}`;
    case 'completed': return 'has completed';
    case 'stopped': return 'is stopped';
    default: return `is ${oneLine(service.state, 40)}`;
  }
}

const SHORT: Record<string, string> = { updating: 'is being updated', degraded: 'is degraded', failed: 'is down', stranded: 'is stranded' };

/** "5 of 6 services run as they should; shop/web is being updated." */
export function servicesSentence(all: Service[]): string {
  if (all.length === 0) return 'No services yet';
  const other = all.filter((one) => !isAsMeant(one)).sort((one, next) => urgency(one) - urgency(next));
  if (other.length === 0) return all.length === 1 ? '1 service is in its desired state.' : `All ${number(all.length)} services are in their desired state.`;
  const told = other.slice(0, 2).map((one) => `${fullName(one)} ${SHORT[one.state] ?? 'needs attention'}`);
  const more = other.length > 2 ? `, and ${number(other.length - 2)} more` : '';
  const good = all.length - other.length;
  return `${number(good)} of ${count(all.length, 'service')} ${good === 1 || all.length === 1 ? 'is in its desired state' : 'are in their desired state'}; ${told.join(', ')}${more}.`;
}

function urgency(service: Service): number {
  const rank = ['failed', 'stranded', 'degraded', 'updating'].indexOf(service.state);
  return rank < 0 ? 4 : rank;
}

/** The hosts on which its replicas are, each once, with whether they are connected. */
export function hostsOf(service: Service): { name: string; online: boolean }[] {
  const found = new Map(service.replicas.map((replica) => [replica.host, replica.host_online]));
  return [...found].filter(([name]) => name !== '').sort(([one], [other]) => (one < other ? -1 : 1)).map(([name, online]) => ({ name, online }));
}

/** What is known only as it was last, because hosts are away; nothing when all are here. */
export function awayWords(all: Service[]): string {
  const away = [...new Set(all.flatMap(hostsOf).filter((host) => !host.online).map((host) => host.name))];
  if (away.length === 0) return '';
  const replicas = all.reduce((sum, one) => sum + one.replicas.filter((replica) => !replica.host_online).length, 0);
  return `${away.map((host) => oneLine(host, 60)).join(', ')} ${away.length === 1 ? 'is' : 'are'} not connected: showing the last known state of ${count(replicas, 'replica')}.`;
}

export function isOver(deployment: Pick<Deployment, 'state'>): boolean {
  return deployment.state !== 'running' && deployment.state !== 'rolling back';
}

export const hasFailed = ({ state }: Pick<Deployment, 'state'>): boolean => state === 'rolled back' || state === 'failed';

export const isRemoval = ({ services }: Deployment): boolean => services.length > 0 && services.every(({ to }) => to === null);

export function deploymentSentence(deployment: Deployment): string {
  const done = deployment.services.filter((one) => one.state === 'done').length;
  const of = `${number(done)} of ${count(deployment.services.length, 'service')} done`;
  const subject = `Deployment ${deployment.id} of ${deployment.project}`;
  switch (deployment.state) {
    case 'running': return `${subject} is running: ${of}.`;
    case 'rolling back': return `${subject} failed and is being rolled back.`;
    case 'rolled back': return `${subject} failed and was rolled back.`;
    case 'failed': return `${subject} failed, and was not rolled back.`;
    case 'done': return `${subject} is done: ${count(deployment.services.length, 'service')} ${isRemoval(deployment) ? 'removed' : 'changed'}.`;
    case 'superseded': return `${subject} was superseded by a later deployment, ${of}.`;
    default: return `${subject} is ${oneLine(deployment.state, 40)}.`;
  }
}

/** How long it took: "1 min"; nothing while it is under way. */
export function tookWords(deployment: Pick<Deployment, 'created_at' | 'finished_at'>): string | null {
  const took = deployment.finished_at === null ? NaN : Date.parse(deployment.finished_at) - Date.parse(deployment.created_at);
  return Number.isNaN(took) ? null : span(took);
}

/** The way to a release: back, or on to a later one. */
export function toReleaseWords(to: number, current: number | null): string {
  return current === null || to < current ? `Roll back to release ${to}` : `Switch to release ${to}`;
}

/** What a deployment does to a service, by its releases. */
export function stepWords({ from, to }: DeployedService): string {
  if (to === null) return from === null ? 'removed' : `release ${from} → removed`;
  return from === null || from === to ? `release ${to}` : `release ${from} → ${to}`;
}

/** The button of a plan, with its reach: "Deploy 3 services to 2 hosts". */
export function deployWords(plan: Plan): string {
  const given = plan.services.filter((one) => one.change !== 'unchanged' && one.change !== 'removed');
  const removed = plan.services.filter((one) => one.change === 'removed').length;
  const hosts = new Set(given.flatMap((one) => one.hosts)).size;
  if (given.length === 0) return removed > 0 ? `Remove ${count(removed, 'service')}` : 'Deploy';
  return `Deploy ${count(given.length, 'service')}${hosts > 0 ? ` to ${count(hosts, 'host')}` : ''}${removed > 0 ? `, remove ${number(removed)}` : ''}`;
}

/** A line of a plan or release. The server words additions and removals as "comes" and "goes". */
export function changeWords(change: string): string {
  return shortDigests(change).replace(/ comes$/, ' added').replace(/ goes$/, ' removed');
}

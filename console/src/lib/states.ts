// The words for every state, with the shape and tone each is drawn in. The words are those of the API and the command
// line; a state is never shown by colour alone, and red is kept for "a person must act".
import type { AgentSummary } from './api';
import type { Schema } from './openapi';

export type Shape = 'disc' | 'half' | 'ring' | 'diamond' | 'check' | 'cross' | 'dash' | 'arrow' | 'barred';
export type Tone = 'ok' | 'warn' | 'bad' | 'idle' | 'info';

export interface Mark {
  word: string;
  shape: Shape;
  tone: Tone;
  /** What the word means, for the tooltip. */
  means: string;
}

const AGENT: Record<Schema['ConnectionState'], Mark> = {
  connected: { word: 'connected', shape: 'disc', tone: 'ok', means: 'reporting on time' },
  silent: { word: 'silent', shape: 'half', tone: 'warn', means: 'connected, but its heartbeat is overdue' },
  disconnected: { word: 'disconnected', shape: 'ring', tone: 'idle', means: 'the connection has ended' },
};

const HEALTH: Record<string, Mark> = {
  healthy: { word: 'healthy', shape: 'check', tone: 'ok', means: 'the agent reports healthy' },
  unhealthy: { word: 'unhealthy', shape: 'cross', tone: 'bad', means: 'the agent reports unhealthy' },
  unknown: { word: 'unknown', shape: 'dash', tone: 'idle', means: 'the agent is disconnected or reports no health' },
};

const CONFIG: Record<Schema['ConfigState'], Mark> = {
  'in sync': { word: 'in sync', shape: 'check', tone: 'ok', means: 'running the assigned configuration' },
  offered: { word: 'offered', shape: 'ring', tone: 'info', means: 'configuration offered, no response yet' },
  applying: { word: 'applying', shape: 'arrow', tone: 'info', means: 'applying the offered configuration' },
  failed: { word: 'failed', shape: 'cross', tone: 'bad', means: 'failed to apply the offered configuration' },
  drifted: { word: 'drifted', shape: 'diamond', tone: 'warn', means: 'reported as applied, but the effective configuration differs' },
  unmanaged: { word: 'unmanaged', shape: 'dash', tone: 'idle', means: 'no configuration assigned' },
  'not configurable': {
    word: 'not configurable',
    shape: 'barred',
    tone: 'idle',
    means: 'does not accept remote configuration; see the agent page',
  },
};

const ASSIGNMENT: Record<Schema['AssignmentState'], Mark> = {
  rolling: { word: 'rolling', shape: 'arrow', tone: 'info', means: 'rolling out in batches' },
  paused: { word: 'paused', shape: 'half', tone: 'bad', means: 'on hold until resumed, aborted or rolled back' },
  done: { word: 'done', shape: 'check', tone: 'ok', means: 'offered to all matching agents' },
  aborted: { word: 'aborted', shape: 'cross', tone: 'idle', means: 'stopped; agents that received the revision keep it' },
  'rolling back': { word: 'rolling back', shape: 'half', tone: 'warn', means: 'a gate failed; agents are returning to what they ran before' },
  'rolled back': { word: 'rolled back', shape: 'cross', tone: 'bad', means: 'a gate failed; agents returned to what they ran before' },
  clearing: { word: 'clearing', shape: 'arrow', tone: 'idle', means: 'clearing its configuration from agents before deletion' },
};

const OUTCOME: Record<Schema['PreviewEffect'] | 'waiting', Mark> = {
  gets: { word: 'will update', shape: 'arrow', tone: 'info', means: 'will receive the revision' },
  'has it': { word: 'up to date', shape: 'check', tone: 'ok', means: 'already running the revision' },
  offline: { word: 'offline', shape: 'ring', tone: 'idle', means: 'will receive the revision when it connects' },
  'not configurable': CONFIG['not configurable'],
  outranked: { word: 'outranked', shape: 'dash', tone: 'warn', means: 'another rollout takes precedence' },
  overridden: { word: 'overridden', shape: 'diamond', tone: 'warn', means: 'is pinned to a revision' },
  waiting: { word: 'waiting', shape: 'dash', tone: 'idle', means: 'waiting for its batch' },
};

const HOST: Record<Schema['HostState'] | Exclude<Schema['HostMode'], 'normal'> | 'adopting', Mark> = {
  online: { word: 'online', shape: 'disc', tone: 'ok', means: 'is connected' },
  offline: { word: 'offline', shape: 'ring', tone: 'bad', means: 'not connected; its containers are left running' },
  joining: { word: 'joining', shape: 'arrow', tone: 'info', means: 'has joined and not connected yet' },
  cordoned: { word: 'cordoned', shape: 'barred', tone: 'warn', means: 'keeps its replicas and accepts no new ones' },
  draining: { word: 'draining', shape: 'arrow', tone: 'warn', means: 'its replicas move to other hosts' },
  maintenance: { word: 'maintenance', shape: 'barred', tone: 'warn', means: 'drained; replicas that cannot move are stopped' },
  adopting: { word: 'adopting', shape: 'half', tone: 'warn', means: 'container removal is on hold after a server restore, until confirmed' },
};

const REPLICA: Record<Schema['ReplicaStatus'], Mark> = {
  starting: { word: 'starting', shape: 'arrow', tone: 'info', means: 'being created or not ready yet' },
  healthy: { word: 'healthy', shape: 'check', tone: 'ok', means: 'passing its health check' },
  running: { word: 'running', shape: 'check', tone: 'ok', means: 'running, with no health check' },
  unhealthy: { word: 'unhealthy', shape: 'cross', tone: 'bad', means: 'running, but failing its health check' },
  completed: { word: 'completed', shape: 'check', tone: 'ok', means: 'exited with code 0' },
  stopped: { word: 'stopped', shape: 'ring', tone: 'idle', means: 'exited or being removed' },
  failed: { word: 'failed', shape: 'cross', tone: 'bad', means: 'crash-looping or could not be created' },
  stranded: { word: 'stranded', shape: 'diamond', tone: 'warn', means: 'state unknown: its host or container engine is unreachable' },
  replaced: { word: 'replaced', shape: 'dash', tone: 'idle', means: 'on an offline host, with a replacement elsewhere' },
};

const SERVICE: Record<Schema['ServiceState'], Mark> = {
  healthy: { word: 'healthy', shape: 'check', tone: 'ok', means: 'all desired replicas are healthy' },
  running: { word: 'running', shape: 'check', tone: 'ok', means: 'all desired replicas are running, with no health check' },
  degraded: { word: 'degraded', shape: 'half', tone: 'warn', means: 'fewer replicas are ready than desired' },
  failed: { word: 'failed', shape: 'cross', tone: 'bad', means: 'no replicas are ready' },
  stranded: { word: 'stranded', shape: 'diamond', tone: 'warn', means: 'state unknown: its hosts or their container engines are unreachable' },
  updating: { word: 'updating', shape: 'arrow', tone: 'info', means: 'a deployment is in progress' },
  completed: { word: 'completed', shape: 'check', tone: 'ok', means: 'all replicas exited with code 0' },
  stopped: { word: 'stopped', shape: 'ring', tone: 'idle', means: 'scaled to zero' },
};

const DEPLOYMENT: Record<Schema['DeploymentState'], Mark> = {
  running: { word: 'running', shape: 'arrow', tone: 'info', means: 'in progress' },
  'rolling back': { word: 'rolling back', shape: 'half', tone: 'warn', means: 'restoring the previous releases' },
  done: { word: 'done', shape: 'check', tone: 'ok', means: 'all services reached their desired state' },
  'rolled back': { word: 'rolled back', shape: 'cross', tone: 'bad', means: 'the previous releases were restored' },
  failed: { word: 'failed', shape: 'cross', tone: 'bad', means: 'a new release stopped working, and was not rolled back' },
  superseded: { word: 'superseded', shape: 'dash', tone: 'idle', means: 'replaced by a later deployment' },
};

const DEPLOYED: Record<Schema['DeployedState'], Mark> = {
  waiting: { word: 'waiting', shape: 'dash', tone: 'idle', means: 'has not reached its desired state yet' },
  done: { word: 'done', shape: 'check', tone: 'ok', means: 'reached its desired state' },
  failed: { word: 'failed', shape: 'cross', tone: 'bad', means: 'failed to reach its desired state' },
};

const TRUST: Record<Schema['TrustState'], Mark> = {
  pending: { word: 'pending', shape: 'diamond', tone: 'warn', means: 'waiting for approval' },
  approved: { word: 'approved', shape: 'check', tone: 'ok', means: 'receives what is assigned to it' },
  rejected: { word: 'rejected', shape: 'barred', tone: 'idle', means: 'refused by an operator' },
  revoked: { word: 'revoked', shape: 'cross', tone: 'bad', means: 'its credentials are no longer accepted' },
};

const CERTIFICATE: Record<Schema['CertificateState'], Mark> = {
  off: { word: 'off', shape: 'dash', tone: 'idle', means: 'served over plain HTTP' },
  pending: { word: 'pending', shape: 'arrow', tone: 'info', means: 'being ordered' },
  valid: { word: 'valid', shape: 'check', tone: 'ok', means: 'served over HTTPS' },
  renewing: { word: 'renewing', shape: 'arrow', tone: 'info', means: 'still valid, and due for renewal' },
  failed: { word: 'failed', shape: 'cross', tone: 'bad', means: 'could not be issued' },
  expired: { word: 'expired', shape: 'cross', tone: 'bad', means: 'clients reject it' },
};

const MESH: Record<Schema['MeshHostState' | 'MeshLinkState'], Mark> = {
  healthy: { word: 'healthy', shape: 'check', tone: 'ok', means: 'reaches its peers' },
  up: { word: 'up', shape: 'check', tone: 'ok', means: 'the peer responds' },
  connecting: { word: 'connecting', shape: 'arrow', tone: 'info', means: 'waiting for a handshake' },
  degraded: { word: 'degraded', shape: 'half', tone: 'warn', means: 'some traffic does not get through' },
  down: { word: 'down', shape: 'cross', tone: 'bad', means: 'the peer does not respond' },
  failed: { word: 'failed', shape: 'cross', tone: 'bad', means: 'the mesh does not work on this host' },
  offline: { word: 'offline', shape: 'ring', tone: 'idle', means: 'the host is not connected' },
  standalone: { word: 'standalone', shape: 'dash', tone: 'idle', means: 'there is no other host' },
  unsupported: { word: 'unsupported', shape: 'barred', tone: 'warn', means: 'the host agent is too old for the mesh' },
};

const ALERT: Record<Schema['AlertState'], Mark> = {
  pending: { word: 'pending', shape: 'half', tone: 'warn', means: "fires if its condition outlasts the rule's delay" },
  firing: { word: 'firing', shape: 'cross', tone: 'bad', means: "its condition has outlasted the rule's delay" },
  resolved: { word: 'resolved', shape: 'check', tone: 'ok', means: 'its condition has ended' },
};

const CANARY: Record<Schema['CanaryState'], Mark> = {
  pending: { word: 'pending', shape: 'ring', tone: 'idle', means: 'has not started' },
  soaking: { word: 'soaking', shape: 'arrow', tone: 'info', means: 'the releases are being compared' },
  'too little traffic': { word: 'too little traffic', shape: 'half', tone: 'warn', means: 'waiting for more requests, or for approval' },
  'awaiting approval': { word: 'awaiting approval', shape: 'diamond', tone: 'warn', means: 'continues when an operator approves' },
  passed: { word: 'passed', shape: 'check', tone: 'ok', means: 'errors and latency stayed within the limits' },
  'not judged': { word: 'not judged', shape: 'barred', tone: 'warn', means: 'ended with too few requests to compare the releases' },
  failed: { word: 'failed', shape: 'cross', tone: 'bad', means: 'caused the deployment to roll back' },
  cancelled: { word: 'cancelled', shape: 'dash', tone: 'idle', means: 'the deployment ended first' },
};

const IMAGE: Record<Schema['ImageUpdateState'], Mark> = {
  'not checked': { word: 'not checked', shape: 'ring', tone: 'idle', means: 'the tag has not been checked since this release' },
  'up to date': { word: 'up to date', shape: 'check', tone: 'ok', means: 'the tag points to the running image' },
  'update available': { word: 'update available', shape: 'diamond', tone: 'warn', means: 'the tag has moved to another image' },
  'check failed': { word: 'check failed', shape: 'cross', tone: 'bad', means: 'the tag could not be looked up' },
  'no registry tag': { word: 'no registry tag', shape: 'dash', tone: 'idle', means: 'the image is built, named by digest or in no registry' },
};

type Look = Omit<Mark, 'word'>;
const WAITING: Look = { shape: 'ring', tone: 'idle', means: 'waiting to start' };
const BUSY: Look = { shape: 'arrow', tone: 'info', means: 'in progress' };
const GOOD: Look = { shape: 'check', tone: 'ok', means: 'finished successfully' };
const BAD: Look = { shape: 'cross', tone: 'bad', means: 'did not succeed' };
const OMITTED: Look = { shape: 'dash', tone: 'idle', means: 'was not carried out' };

/** Builds, job runs, backups, restores, upgrades and webhook deliveries share their states' names. */
type Progress = Schema['TaskState' | 'BackupState' | 'RestoreState' | 'UpgradeState' | 'HostUpgradeState' | 'DeliveryState'] | 'cancelling';
const PROGRESS: Record<Progress, Look> = {
  queued: WAITING, pending: WAITING, planned: WAITING,
  running: BUSY, cancelling: BUSY, uploading: BUSY, verifying: BUSY, deleting: BUSY, copying: BUSY, starting: BUSY, loading: BUSY,
  downloading: BUSY, restarting: BUSY,
  succeeded: GOOD, done: GOOD, upgraded: GOOD, delivered: GOOD,
  failed: BAD, missing: BAD, timed_out: BAD, lost: BAD, rolled_back: BAD,
  cancelled: OMITTED, skipped: OMITTED, unchanged: OMITTED,
};
const TASK = Object.fromEntries(Object.entries(PROGRESS).map(([state, look]) => [state, { word: state.replace('_', ' '), ...look }]));

const ALL = {
  agent: AGENT, health: HEALTH, config: CONFIG, assignment: ASSIGNMENT, outcome: OUTCOME, host: HOST, replica: REPLICA, service: SERVICE, deployment: DEPLOYMENT,
  deployed: DEPLOYED, mesh: MESH, certificate: CERTIFICATE, trust: TRUST, task: TASK, alert: ALERT, canary: CANARY, image: IMAGE,
};
/** The words for where agents stand with their configuration, as filters offer them. */
export const CONFIG_STATES = Object.keys(CONFIG);
export type MarkKind = keyof typeof ALL;

/** The mark of a state; a word that this console does not know is shown as it came. */
export function markOf(kind: MarkKind, word: string): Mark {
  const marks: Record<string, Mark> = ALL[kind];
  return marks[word] ?? { word, shape: 'dash', tone: 'idle', means: 'unrecognised state' };
}

export function healthWord(healthy: boolean | null): string {
  if (healthy === null) return 'unknown';
  return healthy ? 'healthy' : 'unhealthy';
}

/** Where an agent stands with its configuration. */
export function configWord(agent: Pick<AgentSummary, 'config' | 'capabilities'>): string {
  return agent.config?.state ?? (can(agent, 'AcceptsRemoteConfig') ? 'unmanaged' : 'not configurable');
}

/** Whether the agent announced a capability; names are compared without case, as makers spell OpAMP in two ways. */
export function can(agent: Pick<AgentSummary, 'capabilities'>, name: string): boolean {
  const wanted = name.toLowerCase();
  return agent.capabilities.some((has) => has.toLowerCase() === wanted);
}

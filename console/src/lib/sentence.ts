// The sentence that opens each page: what is true now, in words.
import type { AgentDetail, Overview } from './api';
import { isFiltered, type AgentQuery } from './agent-query';
import { needsAttention } from './conditions';
import { count, number, oneLine } from './text';
import { healthWord } from './states';
import { ago, span } from './time';

type Counts = Overview['agents'];

/** "3 agents: 2 connected, 1 silent." and, apart from it, how many say that they are unhealthy. */
export function fleetSentence(counts: Counts): string {
  if (counts.total === 0) return 'No agents yet';
  const parts = (['connected', 'silent', 'disconnected'] as const)
    .filter((state) => counts[state] > 0)
    .map((state) => `${number(counts[state])} ${state}`);
  const fleet = `${count(counts.total, 'agent')}${parts.length ? `: ${parts.join(', ')}` : ''}.`;
  return counts.unhealthy ? `${fleet} ${number(counts.unhealthy)} unhealthy.` : fleet;
}

/** "3 of 412 agents run what they were given, 1 failed, 2 drifted." What is as it should be comes first. */
export function configSentence(counts: NonNullable<Overview['config']>): string {
  const managed = counts.in_sync + counts.offered + counts.applying + counts.failed + counts.drifted;
  if (managed === 0) return 'No agents have an assigned configuration.';
  const rest = ([['failed', counts.failed], ['drifted', counts.drifted], ['applying', counts.applying], ['offered', counts.offered]] as const)
    .filter(([, amount]) => amount > 0)
    .map(([word, amount]) => `${number(amount)} ${word}`);
  const which = 'with an assigned configuration';
  if (managed > counts.in_sync) return `${number(counts.in_sync)} of ${count(managed, 'agent')} ${which} in sync; ${rest.join(', ')}.`;
  return managed === 1 ? '1 agent with an assigned configuration is in sync.' : `All ${count(managed, 'agent')} ${which} are in sync.`;
}

/** "2 of 412 agents match." for a filtered list that was counted; the fleet's sentence otherwise. */
export function listSentence(query: AgentQuery, matching: number | null, counts: Counts): string {
  if (matching === null || !isFiltered(query)) return fleetSentence(counts);
  const match = matching === 1 ? 'matches' : 'match';
  return `${number(matching)} of ${count(Math.max(counts.total, matching), 'agent')} ${match}.`;
}

/** "Connected for 3 h; it is healthy." */
export function agentSentence(agent: AgentDetail, now: number): string {
  const heard = agent.last_seen && agent.state !== 'connected' ? ago(agent.last_seen, now) : null;
  const tail = heard === 'now' ? ', last seen just now.' : heard ? `, last seen ${heard}.` : '.';
  // `healthy` is null while the agent is disconnected; its last report remains in `health`.
  const health = healthWord(agent.healthy ?? agent.health?.healthy ?? null);
  const reported = health === 'unknown' ? 'reports no health' : `${agent.state === 'connected' ? 'is' : 'was last'} ${health}`;
  const told = health === 'healthy' && agent.state === 'connected' && needsAttention(agent) ? 'needs attention' : reported;
  const since = agent.state === 'connected' && agent.connected_since ? Date.parse(agent.connected_since) : NaN;
  const state = capital(agent.state) + (Number.isNaN(since) ? '' : ` for ${span(now - since)}`);
  return told === 'needs attention' && standing(agent) ? `${state}.${standing(agent)}` : `${state}; it ${told}${tail}${standing(agent)}`;
}

/** What is wrong with its configuration; nothing when nothing is. */
function standing({ config, drift }: AgentDetail): string {
  const what = config?.config && config.revision ? `${config.config} revision ${config.revision}` : 'its configuration';
  if (config?.state === 'failed') return ` It failed to apply ${what}.`;
  if (config?.state === 'drifted') return drift?.length ? ` It has drifted from ${what} in ${count(drift.length, 'place')}.` : ` It has drifted from ${what}.`;
  return '';
}

function capital(word: string): string {
  return word.charAt(0).toUpperCase() + word.slice(1);
}

/** "otelcol on edge-08": agents share names, so the host tells which one it is. */
export function agentName({ name, host, instance_uid }: Pick<AgentDetail, 'name' | 'host' | 'instance_uid'>): string {
  const own = oneLine(name ?? instance_uid, 60);
  return host && host !== name ? `${own} on ${oneLine(host, 80)}` : own;
}

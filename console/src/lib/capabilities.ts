// What an agent can do, in an operator's words, and where it cannot: why, and what to change. The names are those of
// the specification's AgentCapabilities.
import type { AgentDetail, AgentSummary } from './api';
import { can } from './states';

export interface Ability {
  name: string;
  has: boolean;
  /** What an operator can do or see because of it. */
  words: string;
  /** Why it is missing and how to get it; null while it is there. */
  whyNot: string | null;
}

interface Row {
  name: string;
  words: string;
  missing: string;
}

const ROWS: Row[] = [
  { name: 'ReportsStatus', words: 'Reports status', missing: 'This capability is required, but the client library omits it. Muster still accepts its reports.' },
  { name: 'ReportsHealth', words: 'Reports health', missing: 'Its health stays unknown here until its client reports it.' },
  { name: 'ReportsEffectiveConfig', words: 'Reports effective configuration', missing: 'Its client does not send the effective configuration.' },
  { name: 'AcceptsRemoteConfig', words: 'Accepts remote configuration', missing: 'Enable remote configuration in the OpAMP client of this agent.' },
  { name: 'ReportsRemoteConfig', words: 'Reports remote configuration status', missing: 'Muster cannot confirm that a configuration was applied.' },
  { name: 'AcceptsRestartCommand', words: 'Accepts restart commands', missing: 'Restart it on its own machine.' },
  { name: 'ReportsCommandStatus', words: 'Reports the result of a restart', missing: 'A restart is inferred from its start time.' },
  { name: 'RequiresPayloadTrustVerification', words: 'Requires signed messages', missing: 'It accepts any message that arrives on its connection.' },
  { name: 'AcceptsOpAMPConnectionSettings', words: 'Accepts OpAMP connection settings', missing: 'It keeps the credential it enrolled with. Change that in its own configuration.' },
  { name: 'AcceptsOtherConnectionSettings', words: 'Accepts other connection settings', missing: 'Its other destinations are set in its own configuration.' },
  { name: 'ReportsConnectionSettingsStatus', words: 'Reports connection settings status', missing: 'New settings are confirmed only when the agent connects with them.' },
  { name: 'AcceptsPackages', words: 'Accepts packages', missing: 'Install and upgrade it locally.' },
  { name: 'ReportsPackageStatuses', words: 'Reports package statuses', missing: 'Installed packages are unknown.' },
  { name: 'ReportsAvailableComponents', words: 'Reports available components', missing: 'Available components are unknown.' },
  { name: 'ReportsHeartbeat', words: 'Sends heartbeats', missing: 'Liveness is based on WebSocket pings or HTTP polls instead.' },
  { name: 'ReportsOwnMetrics', words: 'Reports its own metrics', missing: 'Set the destination of its own metrics in its configuration.' },
  { name: 'ReportsOwnTraces', words: 'Reports its own traces', missing: 'Set the destination of its own traces in its configuration.' },
  { name: 'ReportsOwnLogs', words: 'Reports its own logs', missing: 'Set the destination of its own logs in its configuration.' },
];

const EXTENSION =
  "The Collector's opamp extension accepts no configuration. Run it under the supervisor to make it configurable.";

/** The specification's lasting capabilities, in the order an operator asks for them. */
export function abilities(agent: AgentSummary & Partial<AgentDetail>): Ability[] {
  return ROWS.map(({ name, words, missing }) => {
    const has = can(agent, name);
    const why = name === 'AcceptsRemoteConfig' && isCollectorExtension(agent) ? EXTENSION : missing;
    return { name, has, words, whyNot: has ? null : why };
  });
}

/**
 * Whether the agent looks like a Collector that runs the opamp extension without a supervisor. The extension says so
 * nowhere; it is told by the configuration it reports, and by what it announces when it reports none.
 */
export function isCollectorExtension(agent: AgentSummary & Partial<AgentDetail>): boolean {
  if (can(agent, 'AcceptsRemoteConfig')) return false;
  const files = agent.effective_config?.files ?? [];
  if (files.some((file) => /^\s*opamp(\/[\w-]+)?:/m.test(file.body) && /^extensions:/m.test(file.body))) return true;
  return /otelcol|collector/i.test(agent.name ?? '') && can(agent, 'ReportsEffectiveConfig');
}

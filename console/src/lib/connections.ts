// Client for /connections. Connection settings are rolled out as assignments of "connection/NAME".
import { api } from './api';

export const KINDS = { opamp: 'OpAMP connection', telemetry: 'Own telemetry', other: 'Other connections' };
export type ConnectionKind = keyof typeof KINDS;
export type Destination = { endpoint?: string | null } & Record<string, unknown>;
export type Settings = Partial<Record<'opamp' | 'own_metrics' | 'own_traces' | 'own_logs', Destination | null>> & { other_connections?: Record<string, Destination> };

export interface ConnectionProfile {
  name: string;
  kind: ConnectionKind;
  revision: number;
  author: string;
  updated_at: string;
  assignments: number;
  settings: Settings;
}

export const connectionPath = (name: string): string => `/connections/${encodeURIComponent(name)}`;

export const connections = {
  list: () => api.get<{ items: ConnectionProfile[] }>('/connections'),
  get: (name: string, revision: number | null) => api.get<ConnectionProfile>(`${connectionPath(name)}${revision ? `?revision=${revision}` : ''}`),
  save: (name: string, settings: Settings) => api.write('PUT', connectionPath(name), settings),
  remove: (name: string) => api.write('DELETE', connectionPath(name)),
};

/** Every destination in the settings, by signal or connection name. */
export function destinationsOf({ other_connections, ...fixed }: Settings): [string, Destination][] {
  return Object.entries({ ...fixed, ...other_connections }).filter((entry): entry is [string, Destination] => Boolean(entry[1]));
}

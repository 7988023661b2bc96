// Client for /connections. Connection settings are rolled out as assignments of "connection/NAME".
import { api, type Version, type Versioned } from './api';
import type { Schema } from './openapi';

export const KINDS: Record<ConnectionKind, string> = { opamp: 'OpAMP connection', telemetry: 'Own telemetry', other: 'Other connections' };
export type ConnectionKind = Schema['ConnectionKind'];
export type Destination = Schema['Destination'];
export type Settings = Schema['ConnectionSettings'];
export type ConnectionProfile = Versioned<Schema['ConnectionProfile']>;

export const connectionPath = (name: string): string => `/connections/${encodeURIComponent(name)}`;

export const connections = {
  list: () => api.get<Schema['ConnectionList']>('/connections'),
  get: (name: string, revision: number | null) => api.versioned<ConnectionProfile>(`${connectionPath(name)}${revision ? `?revision=${revision}` : ''}`),
  save: (name: string, settings: Settings, version: Version) => api.write('PUT', connectionPath(name), settings, version),
  remove: (seen: ConnectionProfile) => api.remove(connectionPath(seen.name), seen),
};

/** Every destination in the settings, by signal or connection name. */
export function destinationsOf({ other_connections, ...fixed }: Settings): [string, Destination][] {
  return Object.entries({ ...fixed, ...other_connections }).filter((entry): entry is [string, Destination] => Boolean(entry[1]));
}

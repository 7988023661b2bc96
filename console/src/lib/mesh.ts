// Client for /mesh: the WireGuard links between hosts.
import { api, type Version } from './api';
import type { Schema } from './openapi';

export type MeshLink = Schema['MeshLink'];
export type MeshSettings = Schema['MeshSettings'];
export type MeshHost = Schema['MeshHost'];

export const mesh = {
  /** Every host without its links, whose number is the square of the hosts'. */
  summary: () => api.get<Schema['Mesh']>('/mesh?links=false'),
  host: async (id: string) => (await api.get<Schema['Mesh']>(`/mesh?host=${encodeURIComponent(id)}`)).hosts[0] ?? null,
  configure: (host: string, settings: MeshSettings, version: Version) => api.write('PUT', `/mesh/hosts/${encodeURIComponent(host)}`, settings, version),
};

// Client for /mesh: the WireGuard links between hosts.
import { api } from './api';
import type { Schema } from './openapi';

export type MeshLink = Schema['MeshLink'];
export type MeshSettings = Schema['MeshSettings'];
export type MeshHost = Schema['MeshHost'];

export const mesh = {
  get: () => api.get<Schema['Mesh']>('/mesh'),
  configure: (host: string, settings: MeshSettings) => api.write('PUT', `/mesh/hosts/${encodeURIComponent(host)}`, settings),
};

// Client for /mesh: the WireGuard links between hosts.
import { api } from './api';

export interface MeshLink {
  peer_id: string;
  peer: string;
  state: string;
  endpoint: string | null;
  rtt_ms: number | null;
  rx_bytes: number;
  tx_bytes: number;
  problem: string | null;
}

/** Overrides; null means automatic. */
export interface MeshSettings {
  endpoint: string | null;
  mtu: number | null;
}

export interface MeshHost {
  id: string;
  name: string;
  address: string;
  public_key: string;
  state: string;
  backend: string | null;
  problems: string[];
  settings: MeshSettings;
  networks: { name: string; subnet: string; mesh_subnet: string | null }[];
  links: MeshLink[];
}

export const mesh = {
  get: () => api.get<{ range: string; mtu: number; hosts: MeshHost[] }>('/mesh'),
  configure: (host: string, settings: MeshSettings) => api.write('PUT', `/mesh/hosts/${encodeURIComponent(host)}`, settings),
};

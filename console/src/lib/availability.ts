// Client for failover, fencing, drain and replica placement.
import { api } from './api';
import { hostPath } from './hosts';
import { servicePath } from './services';

export interface UnresponsiveHost {
  id: string;
  name: string;
  state: 'silent' | 'offline' | 'held' | 'failed_over';
  failover_at: string | null;
}

export interface DrainItem {
  project: string;
  service: string;
  number: number;
  action: 'move' | 'restart' | 'stay';
  reason: string | null;
  running: boolean;
}

export interface PlacedReplica {
  id: string;
  number: number;
  host: string;
  reason: string;
  pinned_by: string | null;
}

export const availability = {
  failover: () => api.get<{ held_until: string | null; hosts: UnresponsiveHost[] }>('/failover'),
  failOverNow: (host: string) => api.write('POST', `${hostPath(host)}/failover`),
  fence: (host: string, project: string, emptyVolumes: boolean) => api.write('POST', `${hostPath(host)}/fence`, { project: project || null, empty_volumes: emptyVolumes }),
  drainStatus: (host: string) => api.get<{ drained: boolean; items: DrainItem[] }>(`${hostPath(host)}/drain`),
  drain: (host: string, stop: boolean) => api.write('POST', `${hostPath(host)}/drain`, { stop }),
  undrain: (host: string) => api.write('POST', `${hostPath(host)}/undrain`),
  placement: (project: string, service: string) =>
    api.get<{ replicas: PlacedReplica[]; refusals: Record<string, string> }>(`${servicePath(project, service)}/placement`),
};

/** The time left as "1:05", never negative. */
export function countdown(until: string, now: number): string {
  const seconds = Math.max(0, Math.ceil((Date.parse(until) - now) / 1000));
  return `${Math.floor(seconds / 60)}:${String(seconds % 60).padStart(2, '0')}`;
}

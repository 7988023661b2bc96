// Hosts, join tokens and what runs on hosts as the API has them, with the calls. The words about them are in host-words.ts.
import { api, type Tagged } from './api';
import type { Schema } from './openapi';
import type { Replica } from './services';

export type Host = Schema['Host'];
export type ComposeProject = Schema['ComposeProject'];
export type HostLogLine = Schema['HostLogLine'];
export type JoinToken = Schema['JoinToken'];
export type CreatedJoinToken = Schema['CreatedJoinToken'];
export type HostChange = Schema['ChangeHost'];

export const isDraining = ({ mode }: Host): boolean => mode === 'draining' || mode === 'maintenance';

export const hostPath = (host: string): string => `/hosts/${encodeURIComponent(host)}`;

export const hosts = {
  list: (): Promise<Schema['HostList']> => api.get('/hosts'),
  get: (host: string): Promise<Tagged<Host>> => api.tagged(hostPath(host)),
  change: (host: string, change: HostChange, etag: string | null): Promise<Tagged<Host>> => api.write('PATCH', hostPath(host), change, etag),
  remove: (host: string, force = false): Promise<Tagged<void>> => api.write('DELETE', `${hostPath(host)}${force ? '?force=true' : ''}`),
  log: (host: string, limit: number): Promise<Schema['HostLog']> => api.get(`${hostPath(host)}/log?limit=${limit}`),
  composeProjects: (host: string): Promise<Schema['ComposeProjectList']> => api.get(`${hostPath(host)}/compose-projects`),
  tokens: (): Promise<Schema['JoinTokenList']> => api.get('/join-tokens'),
  addToken: async (name: string, seconds: number, inPlaceOf: string): Promise<CreatedJoinToken> => {
    const whose = inPlaceOf ? { for_host: inPlaceOf } : name ? { host_name: name } : {};
    return (await api.write<CreatedJoinToken>('POST', '/join-tokens', { ...whose, expires_in_seconds: seconds })).value;
  },
  revokeToken: (id: string): Promise<Tagged<void>> => api.write('DELETE', `/join-tokens/${encodeURIComponent(id)}`),
  /** What is meant to run, or still runs, on a host. */
  replicas: async (name: string): Promise<Replica[]> => {
    const { items } = await api.get<Schema['ServiceList']>('/services');
    return items.flatMap((service) => service.replicas).filter((replica) => replica.host === name);
  },
};

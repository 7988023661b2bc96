// Client for /sources: Git repositories that the server deploys from.
import { api } from './api';
import type { Schema } from './openapi';
import type { Mark } from './states';

export type Source = Schema['Source'];

const path = (name: string): string => `/sources/${encodeURIComponent(name)}`;

export const sources = {
  list: async () => (await api.get<Schema['SourceList']>('/sources')).items,
  set: async (name: string, body: Schema['SetSource']) => (await api.write<Schema['SavedSource']>('PUT', path(name), body)).value,
  sync: (name: string) => api.write('POST', `${path(name)}/sync`),
  approve: (name: string, commit: string) => api.write('POST', `${path(name)}/approve`, { commit }),
  remove: (name: string) => api.write('DELETE', path(name)),
};

export const SOURCE_MARKS: Record<string, Mark> = {
  syncing: { word: 'syncing', shape: 'arrow', tone: 'info', means: 'fetching or building the commit' },
  deploying: { word: 'deploying', shape: 'arrow', tone: 'info', means: 'its deployment or rollouts are running' },
  synced: { word: 'synced', shape: 'check', tone: 'ok', means: 'the commit is deployed' },
  waiting: { word: 'waiting', shape: 'diamond', tone: 'warn', means: 'the commit needs approval' },
  failed: { word: 'failed', shape: 'cross', tone: 'bad', means: 'the commit could not be deployed' },
  superseded: { word: 'superseded', shape: 'dash', tone: 'idle', means: 'a change by hand takes precedence over the commit' },
};

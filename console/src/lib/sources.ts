// Client for /sources: Git repositories that the server deploys from.
import { api, type Version } from './api';
import type { Schema } from './openapi';
import type { Mark } from './states';

export type Source = Schema['Source'];

const path = (name: string): string => `/sources/${encodeURIComponent(name)}`;

export const sources = {
  list: async () => (await api.get<Schema['SourceList']>('/sources')).items,
  set: async (name: string, body: Schema['SetSource'], version: Version) => (await api.write<Schema['SavedSource']>('PUT', path(name), body, version)).value,
  setDomain: ({ name, etag }: Source, body: Schema['SourceDomain']) => api.write('POST', `${path(name)}/domain`, body, etag),
  sync: (name: string) => api.write('POST', `${path(name)}/sync`),
  approve: (name: string, commit: string) => api.write('POST', `${path(name)}/approve`, { commit }),
  pause: (name: string) => api.write('POST', `${path(name)}/pause`),
  resume: (name: string) => api.write('POST', `${path(name)}/resume`),
  deploy: (name: string, commit: string) => api.write('POST', `${path(name)}/deploy`, { commit }),
  promote: (staging: string, commit: string, build: boolean) => api.write('POST', `${path(staging)}/promote`, { commit, build }),
  remove: (seen: Source) => api.remove(path(seen.name), seen),
};

type Phase = Schema['SourcePhase'];

const PHASE_MARKS: Record<Phase, Mark> = {
  fetching: { word: 'fetching', shape: 'arrow', tone: 'info', means: 'reading the repository' },
  'waiting for CI': { word: 'waiting for CI', shape: 'ring', tone: 'info', means: 'the commit deploys once its checks have passed' },
  'CI failed': { word: 'CI failed', shape: 'cross', tone: 'warn', means: 'a check has failed, so the commit is not deployed' },
  building: { word: 'building', shape: 'arrow', tone: 'info', means: "building the commit's images" },
  'copying data': { word: 'copying data', shape: 'arrow', tone: 'info', means: "copying production's databases into the preview" },
  'waiting for a deployment': { word: 'waiting for a deployment', shape: 'ring', tone: 'info', means: 'a running deployment must end first' },
  'waiting for approval': { word: 'waiting for approval', shape: 'diamond', tone: 'warn', means: 'the commit needs approval' },
  deploying: { word: 'deploying', shape: 'arrow', tone: 'info', means: 'its deployment or rollouts are running' },
  synced: { word: 'synced', shape: 'check', tone: 'ok', means: 'the commit is deployed' },
  failed: { word: 'failed', shape: 'cross', tone: 'bad', means: 'the commit could not be deployed' },
  'rolled back': { word: 'rolled back', shape: 'cross', tone: 'bad', means: 'the commit failed, and what ran before was restored' },
  superseded: { word: 'superseded', shape: 'dash', tone: 'idle', means: 'a change by hand takes precedence over the commit' },
  paused: { word: 'paused', shape: 'dash', tone: 'idle', means: 'no commit deploys until the source is resumed' },
};

export const CHECK_MARKS: Record<Schema['CheckState'], Mark> = {
  running: { word: 'running', shape: 'arrow', tone: 'info', means: 'has not finished' },
  passed: { word: 'passed', shape: 'check', tone: 'ok', means: 'finished successfully' },
  failed: { word: 'failed', shape: 'cross', tone: 'bad', means: 'failed, or was cancelled' },
  skipped: { word: 'skipped', shape: 'dash', tone: 'idle', means: 'did not run, or is allowed to fail' },
};

export function phaseMark({ phase, state }: Source): Mark | null {
  if (!phase) return null;
  // Its checks are overdue, so it needs a person.
  if (phase === 'waiting for CI' && state === 'waiting') return { ...PHASE_MARKS[phase], shape: 'diamond', tone: 'warn' };
  return PHASE_MARKS[phase];
}

export const awaitsCi = ({ phase }: Source): boolean => phase === 'waiting for CI' || phase === 'CI failed';

/** Says why a source is not at the tip of its branch. */
export function branchWords({ pause, newest_commit: newest }: Source): string {
  const words: string[] = [];
  if (pause?.promoted_from) words.push(`Promoted from ${pause.promoted_from} by ${pause.by}. Pushes do not deploy.`);
  else if (pause) words.push(`Paused by ${pause.by}. Pushes do not deploy.`);
  if (newest) words.push(`The branch is at ${newest.slice(0, 8)}.`);
  return words.join(' ');
}

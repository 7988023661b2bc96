// Configurations as the API has them: shapes, calls, and the commands that do the same. Pages hold no addresses of calls.
import { api, type Tagged, type Version } from './api';
import type { Schema } from './openapi';
import { base64 } from './services';
import { shellQuote } from './shell';

export type DraftFile = Required<Pick<Schema['NewFile'], 'name' | 'body'>>;
export type RevisionFile = Schema['File'];
export type ConfigSummary = Schema['ConfigSummary'];
export type ConfigDetail = Schema['ConfigDetail'];
export type RevisionSummary = Schema['RevisionSummary'];
export type Revision = Schema['Revision'];
export type Problem = Schema['ConfigProblem'];
export type DiffLine = Schema['DiffLine'];
export type Change = Schema['Change'];
export type Diff = Schema['Diff'];

const path = (name: string): string => `/configs/${encodeURIComponent(name)}`;
/** Only what a draft says: the server knows the content type by the name. */
const plain = (files: DraftFile[]): DraftFile[] => files.map(({ name, body }) => ({ name, body }));

export const configs = {
  path,
  list: (q: string, cursor: string): Promise<Schema['ConfigPage']> => api.get(`/configs?${new URLSearchParams({ ...(q ? { q } : {}), ...(cursor ? { cursor } : {}) })}`),
  get: (name: string): Promise<Tagged<ConfigDetail>> => api.tagged(path(name)),
  history: (name: string): Promise<Schema['RevisionList']> => api.get(`${path(name)}/revisions?limit=500`),
  revision: (name: string, number: number): Promise<Revision> => api.get(`${path(name)}/revisions/${number}`),
  /** Without `from`, the server takes the last earlier revision that agents ran. */
  diff: (name: string, from: number | null, to: number): Promise<Diff> => api.get(`${path(name)}/diff?${from === null ? '' : `from=${from}&`}to=${to}`),
  diffFiles: async (from: DraftFile[], to: DraftFile[]): Promise<Diff> =>
    (await api.write<Diff>('POST', '/configs/diff', { from: { files: plain(from) }, to: { files: plain(to) } })).value,
  check: async (files: DraftFile[]): Promise<Schema['Check']> =>
    (await api.write<Schema['Check']>('POST', '/configs/check', { files: plain(files) })).value,
  validateOn: async (selector: string, files: DraftFile[]): Promise<Schema['Validation']> =>
    (await api.write<Schema['Validation']>('POST', '/agents/validate-config', { selector, files: plain(files) })).value,
  create: (name: string, description: string, message: string, files: DraftFile[]): Promise<Tagged<ConfigDetail>> =>
    api.write('POST', '/configs', { name, description, message, files: plain(files) }),
  revise: (name: string, message: string, files: DraftFile[], basedOn: number): Promise<Tagged<Revision>> =>
    api.write('POST', `${path(name)}/revisions`, { message, files: plain(files), based_on: basedOn }),
  describe: (name: string, description: string, etag: string | null): Promise<Tagged<ConfigDetail>> => api.write('PATCH', path(name), { description }, etag),
  remove: (name: string, etag: string | null): Promise<Tagged<void>> => api.write('DELETE', path(name), undefined, etag),
  importFrom: (agent: string, name: string): Promise<Tagged<ConfigDetail>> => api.write('POST', '/configs/import', { agent, name }),
};

export type ConfigSecret = Schema['ConfigSecret'];
const secretPath = (name: string): string => `/config-secrets/${encodeURIComponent(name)}`;

export const configSecrets = {
  list: async (): Promise<ConfigSecret[]> => (await api.get<Schema['ConfigSecretList']>('/config-secrets')).items,
  set: (name: string, value: string, atOnce: boolean, version: Version) =>
    api.write('PUT', secretPath(name) + (atOnce ? '?at_once=true' : ''), { content: base64(new TextEncoder().encode(value)) }, version),
  remove: (seen: ConfigSecret) => api.remove(secretPath(seen.name), seen),
};

/** The name of a file for people: many agents take a single file without one. */
export function fileLabel(name: string): string {
  return name === '' ? 'unnamed file' : name;
}

/** The command that saves these files as the next revision. */
export function applyCommand(name: string, files: DraftFile[], message: string): string {
  const sources = files.map((file) => `-f ${shellQuote(file.name === '' ? 'FILE' : file.name)}`);
  return [`muster configs apply ${shellQuote(name || 'NAME')}`, ...sources, `-m ${shellQuote(message || '…')}`].join(' ');
}

// Client for /previews: temporary projects that run a pull request or a branch of a Git source.
import { api, type ApiError, type Version, type Versioned } from './api';
import type { Schema } from './openapi';
import { services } from './services';

export type Preview = Schema['ProjectPreview'];

const path = (name: string): string => `/previews/${encodeURIComponent(name)}`;
/** Holds the variables and secrets of all previews of a project. */
export const variablesProject = (project: string): string => `${project}--preview-variables`;

/** What a new or reset preview starts with, to end a sentence. */
export function describeInitialData(data: Schema['PreviewData'] = 'empty', isFork = false): string {
  if (data === 'empty' || isFork) return 'empty volumes';
  return `${data === 'masked' ? 'a masked' : 'an unmasked'} copy of production's databases`;
}

export const previews = {
  list: async (source: string) => (await api.get<{ items: Preview[] }>('/previews')).items.filter(({ parent }) => parent === source),
  create: (body: Schema['NewPreview']) => api.write('POST', '/previews', body),
  reset: (name: string) => api.write('POST', `${path(name)}/reset`),
  remove: (name: string) => api.write('DELETE', path(name)),
  /** Their project exists only once a variable has been set. */
  variables: (project: string): Promise<Versioned<Schema['ProjectVariableList']>> =>
    services.variables(variablesProject(project)).catch((error: ApiError) => (error.status === 404 ? { items: [] } : Promise.reject(error))),
  changeVariables: (project: string, changes: Record<string, string | null>, version: Version) => services.changeVariables(variablesProject(project), changes, version),
};

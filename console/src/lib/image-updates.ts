// Client for the image updates of a project.
import { api } from './api';
import type { Schema } from './openapi';
import { planOf, type PlanRequest } from './plans';
import { projectPath, type Deployment } from './services';

export type ImageUpdate = Schema['ImageUpdate'];

const path = (project: string): string => `${projectPath(project)}/image-updates`;
const digests = (updates: ImageUpdate[]): object => ({ digests: Object.fromEntries(updates.map(({ service, available }) => [service, available])) });

export const imageUpdates = {
  list: async (project: string): Promise<ImageUpdate[]> => (await api.get<Schema['ImageUpdateList']>(path(project))).items,
  check: (project: string) => api.write('POST', `${path(project)}/check`),
  plan: (project: string, updates: ImageUpdate[]): PlanRequest => planOf(path(project), digests(updates)),
  deploy: (project: string, updates: ImageUpdate[]) => api.write<Deployment | undefined>('POST', path(project), digests(updates)),
};

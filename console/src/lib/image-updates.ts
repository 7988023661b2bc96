// Client for the image updates of a project.
import { api } from './api';
import type { Schema } from './openapi';
import { projectPath, type Deployment } from './services';

export type ImageUpdate = Schema['ImageUpdate'];

const path = (project: string): string => `${projectPath(project)}/image-updates`;

export const imageUpdates = {
  list: async (project: string): Promise<ImageUpdate[]> => (await api.get<Schema['ImageUpdateList']>(path(project))).items,
  check: (project: string) => api.write('POST', `${path(project)}/check`),
  deploy: (project: string, updates: ImageUpdate[]) =>
    api.write<Deployment | undefined>('POST', path(project), { digests: Object.fromEntries(updates.map(({ service, available }) => [service, available])) }),
};

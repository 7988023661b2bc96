// Projects, services, deployments, secrets and registries as the API has them: shapes and calls. Pages hold no addresses of calls.
import { api, type ApiError, type Tagged, type Version, type Versioned } from './api';
import type { Schema } from './openapi';

export type Replica = Schema['Replica'];
export type Service = Schema['Service'];
export type DeployedService = Schema['DeployedService'];
export type Deployment = Schema['Deployment'];
export type Project = Schema['Project'];
export type Release = Schema['Release'];
export type PlannedService = Schema['PlannedService'];
export type Plan = Schema['Plan'];

/** What is deployed: Compose files and what they refer to. */
export type Wish = Schema['Deploy'];
export type ProjectSource = Versioned<Schema['ProjectSource']>;

export type ProjectSecret = Schema['Secret'];
export type RegistryGrant = Schema['RegistryGrant'];
export type Registry = Schema['Registry'];

type Items<T> = { items: T[] };
const part = encodeURIComponent;

export const projectPath = (name: string): string => `/projects/${part(name)}`;
export const servicePath = (project: string, name: string): string => `/services/${part(project)}/${part(name)}`;
export const deploymentPath = (id: string): string => `/deployments/${part(id)}`;

export const services = {
  list: (): Promise<Items<Service>> => api.get('/services'),
  projects: async (): Promise<Project[]> => (await api.get<Items<Project>>('/projects')).items,
  project: (name: string): Promise<Project> => api.get(projectPath(name)),
  get: (project: string, name: string): Promise<Service> => api.get(servicePath(project, name)),
  releases: async (project: string, name: string): Promise<Release[]> => (await api.get<Items<Release>>(`${servicePath(project, name)}/releases`)).items,
  plan: async (project: string, wish: Wish): Promise<Plan> => (await api.write<Plan>('POST', `${projectPath(project)}/plan`, wish)).value,
  /** The deployment, or nothing when all is as it should be already; so for all that begin one. */
  deploy: (project: string, wish: Wish, version?: Version): Promise<Tagged<Deployment | undefined>> => api.write('POST', `${projectPath(project)}/deployments`, wish, version),
  scale: (project: string, name: string, replicas: number): Promise<Tagged<Deployment | undefined>> => api.write('POST', `${servicePath(project, name)}/scale`, { replicas }),
  operate: (project: string, name: string, action: 'restart' | 'stop' | 'start'): Promise<Tagged<Deployment | undefined>> => api.write('POST', `${servicePath(project, name)}/${action}`),
  /** Null if nothing was deployed. For operators; each read is audited. */
  source: async (project: string, deployment?: string): Promise<ProjectSource | null> => {
    if (!(await services.projects()).some(({ name }) => name === project)) return null;
    return api.versioned<ProjectSource>(`${projectPath(project)}/source${deployment ? `?deployment=${part(deployment)}` : ''}`).catch((error: ApiError) => (error.status === 404 ? null : Promise.reject(error)));
  },
  variables: (project: string) => api.versioned<Schema['ProjectVariableList']>(`${projectPath(project)}/variables`),
  changeVariables: (project: string, variables: Record<string, string | null>, version: Version) => api.write('PATCH', `${projectPath(project)}/variables`, { variables }, version),
  rollBack: (project: string, name: string, to: number, message: string): Promise<Tagged<Deployment | undefined>> =>
    api.write('POST', `${servicePath(project, name)}/rollback`, { to, message }),
  rollBackProject: (project: string, body: Schema['ProjectRollback']): Promise<Tagged<Deployment>> => api.write('POST', `${projectPath(project)}/rollback`, body),
  parseVariables: async (text: string) => (await api.write<Schema['ParsedVariables']>('POST', '/variables/parse', { text })).value,
  remove: (project: string, name: string): Promise<Tagged<Deployment | undefined>> => api.write('DELETE', servicePath(project, name)),
  removeProject: (name: string, volumes: boolean): Promise<Tagged<Deployment | undefined>> => api.write('DELETE', `${projectPath(name)}${volumes ? '?volumes=true' : ''}`),
  deployments: (query: { project?: string; before?: string; limit?: string }): Promise<Schema['DeploymentList']> =>
    api.get(`/deployments?${new URLSearchParams(Object.entries(query).filter(([, value]) => value !== ''))}`),
  deployment: (id: string): Promise<Deployment> => api.get(deploymentPath(id)),
  abort: (id: string): Promise<Tagged<Deployment>> => api.write('POST', `${deploymentPath(id)}/abort`),
  undo: (id: string): Promise<Tagged<Deployment>> => api.write('POST', `${deploymentPath(id)}/undo`),
  secrets: async (project: string): Promise<ProjectSecret[]> => (await api.get<Items<ProjectSecret>>(`${projectPath(project)}/secrets`)).items,
  setSecret: (project: string, name: string, content: Uint8Array, version: Version): Promise<Tagged<void>> =>
    api.write('PUT', `${projectPath(project)}/secrets/${part(name)}`, { content: base64(content) }, version),
  removeSecret: (project: string, seen: ProjectSecret) => api.remove(`${projectPath(project)}/secrets/${part(seen.name)}`, seen),
  registries: async (): Promise<Registry[]> => (await api.get<Items<Registry>>('/registries')).items,
  setRegistry: (registry: string, username: string, password: string, version: Version): Promise<Tagged<void>> => api.write('PUT', '/registries', { registry, username, password }, version),
  registryGrants: async (): Promise<RegistryGrant[]> => (await api.get<Items<RegistryGrant>>('/registry-grants')).items,
  grantRegistry: (registry: string, hosts: string[], projects: string[], version: Version): Promise<Tagged<RegistryGrant>> =>
    api.write('PATCH', `/registry-grants/${part(registry)}`, { hosts, projects }, version),
  removeRegistry: (seen: Registry) => api.remove(`/registries/${part(seen.registry)}`, seen),
};

/** Names of projects, services and secrets become names of DNS. */
export function isName(text: string): boolean {
  return text.length <= 55 && /^[a-z0-9]([a-z0-9_-]*[a-z0-9])?$/.test(text);
}
export const NAME_RULE = 'Use up to 55 lowercase letters and digits, with "-" or "_" between them.';

export function base64(bytes: Uint8Array): string {
  let text = '';
  for (const byte of bytes) text += String.fromCharCode(byte);
  return btoa(text);
}

// What "New project" adds to an app, and the address at which a running one opens.
import { api } from './api';
import type { Variables } from './dotenv';
import type { Host } from './hosts';
import type { Domain } from './ingress';
import type { Schema } from './openapi';
import { projectPath, type Service } from './services';

export type App = Schema['App'];

export const DATABASES: Record<string, { label: string; variable: string }> = {
  postgres: { label: 'PostgreSQL', variable: 'DATABASE_URL' },
  mariadb: { label: 'MariaDB', variable: 'DATABASE_URL' },
  valkey: { label: 'Valkey', variable: 'REDIS_URL' },
  mongodb: { label: 'MongoDB', variable: 'MONGODB_URI' },
};

export interface AppForm {
  service: string;
  port: number | null;
  domain: string;
  user: string;
  password: string;
  databases: string[];
  target: string;
  /** The other services that get the databases' variables. No field edits them. */
  clients: string[];
  runtimeVersion: string;
  buildCommand: string;
  startCommand: string;
}

export const formOf = (app?: App | null): AppForm => ({
  service: app?.service ?? '', port: app?.port ?? null, domain: app?.domain ?? '', user: 'admin', password: '', databases: [...(app?.databases ?? [])], target: app?.backup_target ?? 'server',
  clients: app?.database_clients ?? [], runtimeVersion: app?.runtime_version ?? '', buildCommand: app?.build_command ?? '', startCommand: app?.start_command ?? '',
});

export const appOf = ({ service, port, domain, databases, target, clients, runtimeVersion, buildCommand, startCommand }: AppForm): App => ({
  service: service.trim() || null, port, domain: domain.trim() || null, databases, backup_target: target === 'server' ? null : target,
  ...(clients.length > 0 && { database_clients: clients }),
  ...(runtimeVersion.trim() !== '' && { runtime_version: runtimeVersion.trim() }),
  ...(buildCommand.trim() !== '' && { build_command: buildCommand.trim() }),
  ...(startCommand.trim() !== '' && { start_command: startCommand.trim() }),
});

/** Stores nothing: the generated `passwords` go to `createProject` as variables. */
export const appFiles = async (project: string, body: Schema['NewApp']) =>
  (await api.write<Schema['AppFiles']>('POST', `${projectPath(project)}/app-files`, { ...body, dry_run: true })).value;

export const createProject = async (body: Schema['NewProject']) => (await api.write<Schema['CreatedProject']>('POST', '/projects', body)).value;

/** What "New project" passes to the Deploy page, by project. These are secrets, so they are not stored with the draft. */
export const draftSecrets = new Map<string, { variables: Variables; password: string }>();

export const addToProject = async (project: string, body: Schema['Additions']) => (await api.write<Schema['Added']>('POST', `${projectPath(project)}/additions`, body)).value;

/** A project name from the last part of a repository URL or an image. */
export function nameFrom(text: string): string {
  const last = text.trim().replace(/\/+$/, '').split('/').pop() ?? '';
  const name = last.includes('.git') ? last.replace(/^.*:/, '').replace(/\.git$/, '') : last.replace(/[:@].*/, '');
  return name.toLowerCase().replace(/[^a-z0-9_]+/g, '-').slice(0, 55).replace(/^[-_]+|[-_]+$/g, '');
}

/** Container ports of SSH, mail, DNS, brokers and databases, which a browser cannot open. */
const NOT_HTTP = new Set([22, 25, 53, 587, 1433, 1883, 3306, 4317, 5432, 5672, 6379, 9092, 11211, 27017]);
const isLoopback = (address: string): boolean => /^(127\.|::1$)/.test(address);

interface PublicPort {
  /** The address that it is bound to. */
  bound: string | undefined;
  host: number;
  container: number;
  mayBeHttp: boolean;
}

/** The TCP ports that a service publishes beyond loopback. */
function publicPorts(service: Service): PublicPort[] {
  return service.ports.flatMap((text) => {
    const [, bound, host, container] = /^(?:(.+):)?(\d+)\/tcp → (\d+)$/.exec(text) ?? [];
    if (!host || isLoopback(bound ?? '')) return [];
    return [{ bound, host: Number(host), container: Number(container), mayBeHttp: !NOT_HTTP.has(Number(container)) }];
  });
}

function portUrl(service: Service, { bound, host: port, container, mayBeHttp }: PublicPort, hosts: Host[]): string | null {
  if (!mayBeHttp) return null;
  const names = service.replicas.filter((replica) => replica.host_online).map((replica) => replica.host);
  const address = bound && bound !== '0.0.0.0' && bound !== '::' ? bound : hosts.find(({ name }) => names.includes(name))?.address;
  if (!address) return null;
  // A host that connects from loopback is the server's own machine.
  const host = isLoopback(address) ? location.hostname : address.includes(':') ? `[${address}]` : address;
  return `${container === 443 || container === 8443 ? 'https' : 'http'}://${host}:${port}`;
}

/** The first domain of a service that is ready, or else its first published port that may serve HTTP. */
export function openUrl(services: Service[], domains: Domain[], hosts: Host[]): string | null {
  const ready = services.filter((one) => one.ready > 0 && one.state !== 'completed');
  const own = domains.filter((domain) => !domain.name.startsWith('*') && ready.some((one) => one.project === domain.project && one.name === domain.service));
  const domain = own.find(({ path }) => path === '/') ?? own[0];
  return domain?.url ?? ready.flatMap((one) => publicPorts(one).map((port) => portUrl(one, port, hosts))).find(Boolean) ?? null;
}

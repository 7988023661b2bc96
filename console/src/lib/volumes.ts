// Client for volumes, backups, restores and backup targets.
import { api } from './api';

export interface BackupOptions {
  target?: string | null;
  mode?: 'stop' | 'live' | 'dump' | null;
  dump_command?: string | null;
  restore_command?: string | null;
  service?: string | null;
}

export type Retention = Record<'last' | 'daily' | 'weekly' | 'monthly', number>;

export interface Schedule {
  cron: string;
  time_zone: string;
  retention: Retention;
  options: BackupOptions;
}

export interface Backup {
  id: string;
  project: string;
  volume: string;
  host: string;
  state: string;
  error: string | null;
  mode: string;
  target: string;
  location: string;
  size_bytes: number | null;
  restorable: boolean;
  restore_command: string | null;
  scheduled: boolean;
  created_by: string;
  created_at: string;
}

export interface Volume {
  id: string;
  project: string;
  name: string;
  host: string;
  host_online: boolean;
  state: 'in_use' | 'unused' | 'restoring' | 'replaced' | 'deleting';
  services: string[];
  schedule: (Schedule & { next_at: string | null }) | null;
  last_backup: Backup | null;
  last_success_at: string | null;
}

export interface NewRestore {
  backups: string[];
  host?: string;
  empty_volumes: boolean;
  restore_command?: string;
}

export interface Restore {
  id: string;
  project: string;
  volumes: string[];
  services: string[];
  host: string;
  state: string;
  error: string | null;
  created_by: string;
  created_at: string;
}

export interface Target {
  name: string;
  location: string;
  endpoint: string | null;
}

const items = async <T>(path: string): Promise<T[]> => (await api.get<{ items: T[] }>(path)).items;
const targetPath = (name: string): string => `/backup-targets/${encodeURIComponent(name)}`;

export const volumes = {
  list: () => items<Volume>('/volumes'),
  remove: ({ id }: Volume) => api.write('DELETE', `/volumes/${encodeURIComponent(id)}`),
  backups: () => items<Backup>('/backups'),
  backUp: ({ project, id }: Volume, options: BackupOptions) => api.write('POST', '/backups', { project, volume: id, options }),
  removeBackup: ({ id }: Backup) => api.write('DELETE', `/backups/${encodeURIComponent(id)}`),
  schedule: ({ project, name }: Volume, schedule: Schedule) => api.write('PUT', '/backup-schedules', { project, volume: name, ...schedule }),
  unschedule: ({ project, name }: Volume) => api.write('DELETE', `/backup-schedules?${new URLSearchParams({ project, volume: name })}`),
  restores: () => items<Restore>('/restores'),
  restore: async (request: NewRestore, dry_run = false) => (await api.write<Restore>('POST', '/restores', { ...request, dry_run })).value,
  targets: () => items<Target>('/backup-targets'),
  setTarget: (name: string, fields: Record<string, string>) => api.write('PUT', targetPath(name), Object.fromEntries(Object.entries(fields).filter(([, value]) => value))),
  removeTarget: ({ name }: Target) => api.write('DELETE', targetPath(name)),
  exportKey: async () => (await api.write<{ identity: string }>('POST', '/backup-key/export')).value.identity,
};

/** The options as the server takes them: commands only in dump mode, and no empty fields. */
export function cleanOptions({ target, mode, ...dump }: BackupOptions): BackupOptions {
  return Object.fromEntries(Object.entries({ target, mode, ...(mode === 'dump' ? dump : {}) }).filter(([, value]) => value));
}

/** "last 7, 4 weekly". */
export function retentionWords({ last, ...periods }: Retention): string {
  return [last && `last ${last}`, ...Object.entries(periods).map(([period, kept]) => kept && `${kept} ${period}`)].filter(Boolean).join(', ');
}

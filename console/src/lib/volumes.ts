// Client for volumes, backups, restores and backup targets.
import { api, type Version } from './api';
import type { Schema } from './openapi';
import { span } from './time';

export type BackupOptions = Schema['BackupOptions'];
export type Retention = Schema['BackupRetention'];

export type Schedule = Omit<Schema['SetBackupSchedule'], 'project' | 'volume'>;
export type Backup = Schema['Backup'];
export type Volume = Schema['HostVolume'];
export type NewRestore = Schema['NewRestore'];
export type ProjectPoint = Schema['ProjectPoint'];
export type Restore = Schema['Restore'];
export type RestoreTest = Schema['RestoreTest'];
export type ServerBackup = Schema['ServerBackup'];
export type Target = Schema['BackupTarget'];

const items = async <T>(path: string): Promise<T[]> => (await api.get<{ items: T[] }>(path)).items;
const within = (path: string, project?: string): string => (project ? `${path}?${new URLSearchParams({ project })}` : path);
const targetPath = (name: string): string => `/backup-targets/${encodeURIComponent(name)}`;
export const restorePath = ({ id }: Restore, verb: 'cancel' | 'undo'): string => `/restores/${encodeURIComponent(id)}/${verb}`;

export const volumes = {
  list: (project?: string) => api.get<Schema['VolumeList']>(within('/volumes', project)),
  remove: ({ id }: Volume) => api.write('DELETE', `/volumes/${encodeURIComponent(id)}`),
  backups: (project?: string) => items<Backup>(within('/backups', project)),
  backUp: ({ project, id }: Volume, options: BackupOptions) => api.write('POST', '/backups', { project, volume: id, options }),
  removeBackup: ({ id }: Backup) => api.write('DELETE', `/backups/${encodeURIComponent(id)}`),
  schedule: ({ project, name, etag }: Volume, schedule: Schedule) => api.write('PUT', '/backup-schedules', { project, volume: name, ...schedule }, etag),
  unschedule: (seen: Volume) => api.remove(`/backup-schedules?${new URLSearchParams({ project: seen.project, volume: seen.name })}`, seen),
  restores: (project?: string) => items<Restore>(within('/restores', project)),
  restore: async (request: NewRestore) => (await api.write<Restore>('POST', '/restores', request)).value,
  changeRestore: (restore: Restore, verb: 'cancel' | 'undo') => api.write('POST', restorePath(restore, verb)),
  backUpProject: (project: string) => api.write('POST', '/project-backups', { project }),
  points: () => items<ProjectPoint>('/restore-points'),
  restoreTests: () => items<RestoreTest>('/restore-tests'),
  testRestore: ({ project, volume, id }: Backup) => api.write('POST', '/restore-tests', { project, volume, backup: id }),
  targets: () => items<Target>('/backup-targets'),
  setTarget: (name: string, fields: Record<string, string>, version: Version) =>
    api.write('PUT', targetPath(name), Object.fromEntries(Object.entries(fields).filter(([, value]) => value)), version),
  scanTarget: async ({ name }: Target) => (await api.write<Schema['BackupList']>('POST', `${targetPath(name)}/scan`)).value.items,
  removeTarget: (seen: Target) => api.remove(targetPath(seen.name), seen),
  serverBackup: () => api.get<ServerBackup>('/server-backup'),
  exportKey: async () => (await api.write<Schema['BackupKey']>('POST', '/backup-key/export')).value.identity,
  recoveryFile: async () => (await api.write<Schema['KeyFile']>('POST', '/backup-key/recovery-file')).value.text,
};

export const isUsed = ({ state }: Volume): boolean => state === 'in_use';

/** What its backups lack, if the volume were lost now. */
export function lossWords({ last_success_at }: Pick<Volume, 'last_success_at'>, now: number): string {
  if (!last_success_at) return 'everything';
  // The database's clock may be ahead of ours.
  return `the last ${span(Math.max(1000, now - Date.parse(last_success_at)))} of writes`;
}

/** The options as the server takes them: commands only in dump mode, and no empty fields. */
export function cleanOptions({ target, mode, ...dump }: BackupOptions): BackupOptions {
  return Object.fromEntries(Object.entries({ target, mode, ...(mode === 'dump' ? dump : {}) }).filter(([, value]) => value));
}

/** "last 7, 4 weekly". */
export function retentionWords({ last, ...periods }: Retention): string {
  return [last && `last ${last}`, ...Object.entries(periods).map(([period, kept]) => kept && `${kept} ${period}`)].filter(Boolean).join(', ');
}

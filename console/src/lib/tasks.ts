// Client for builds and jobs. Both run as tasks, which have a log and can be cancelled.
import { api } from './api';
import type { Schema } from './openapi';
import { span } from './time';

export type Task = Schema['Task'];
export type TaskLog = Schema['TaskLog'];
export type Job = Schema['Job'];

export const JOB_KINDS = 'pre_deploy,cron,one_off';
export const KIND_NAMES: Record<Task['kind'], string> = { build: 'Build', pre_deploy: 'Pre-deploy job', cron: 'Cron job', one_off: 'One-off job', backup: 'Backup', restore: 'Restore', schema: 'Schema check' };

/** The API path of a task, which is also its page. */
export const taskPath = (id: string): string => `/tasks/${encodeURIComponent(id)}`;

export const tasks = {
  list: (filter: Record<string, string>) => api.get<Schema['TaskList']>(`/tasks?${new URLSearchParams(Object.entries(filter).filter(([, value]) => value))}`),
  get: (id: string) => api.get<Task>(taskPath(id)),
  log: (id: string, offset: number) => api.get<TaskLog>(`${taskPath(id)}/log?offset=${offset}`),
  cancel: (id: string) => api.write('POST', `${taskPath(id)}/cancel`),
  jobs: () => api.get<Schema['JobList']>('/jobs'),
  run: (project: string, service: string, run: { job: string } | { command: string[] }) =>
    api.write<Task>('POST', `/projects/${encodeURIComponent(project)}/services/${encodeURIComponent(service)}/runs`, run),
};

/** "shop/web", or "shop/web/migrate" for a named job. */
export const taskName = ({ project, service, name }: Pick<Task, 'project' | 'service' | 'name'>): string => [project, service, name].filter(Boolean).join('/');

/** How long a task ran, or has been running; null if it never started. */
export function duration({ started_at, finished_at }: Pick<Task, 'started_at' | 'finished_at'>, now: number): string | null {
  return started_at === null ? null : span((finished_at ? Date.parse(finished_at) : now) - Date.parse(started_at));
}

/** Output without terminal colours. Of a line that was redrawn with carriage returns, the last version remains. */
export function plainText(output: string): string {
  // eslint-disable-next-line no-control-regex -- escape sequences are what this removes
  const lines = output.replace(/\u001b\[[0-9;?]*[A-Za-z]/g, '').split('\n');
  return lines.map((line) => line.split('\r').findLast(Boolean) ?? '').join('\n');
}

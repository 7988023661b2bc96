// Splitting a failure into its cause and its log.
import { expect, test } from 'vitest';
import { deployment } from '../testing/services';
import { failedBuilds, failuresOf } from './failures';
import type { Task } from './tasks';

test('each failure is listed once, even if the deployment adds to its cause', () => {
  const failed = (name: string, reason: string) => ({ ...deployment().services[0]!, name, state: 'failed' as const, reason });
  const services = [failed('web', 'it exited\n  a\n    b'), failed('api', 'a job failed; see muster jobs logs tsk_1')];
  expect(failuresOf(deployment({ reason: 'web: it exited; not rolled back\n  a\n    b', services }))).toEqual([
    { cause: 'web: it exited; not rolled back', log: 'a\n  b', job: null },
    { cause: 'api: a job failed', log: '', job: 'tsk_1' },
  ]);
});

test('a failed build counts until its service is built again or the project is deployed', () => {
  const build = (service: string, state: string) => ({ service, state, created_at: '2026-11-30T04:00:00Z' }) as Task;
  const builds = [build('web', 'running'), build('web', 'failed'), build('api', 'timed_out'), build('cron', 'cancelled')];
  expect(failedBuilds(builds, deployment())).toEqual([builds[2]]);
  expect(failedBuilds(builds, deployment({ created_at: '2026-11-30T05:00:00Z' }))).toEqual([]);
});

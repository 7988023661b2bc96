// What a project's page shows of a failed build.
import { render } from '@testing-library/svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { session } from '../lib/session.svelte';
import { tasks, type Task, type TaskLog } from '../lib/tasks';
import BuildFailure from './BuildFailure.svelte';

afterEach(() => vi.restoreAllMocks());

test('a refresh of the build does not repeat its log', async () => {
  vi.spyOn(session, 'whyNot').mockReturnValue(null);
  const log = vi.spyOn(tasks, 'log').mockResolvedValue({ text: 'undefined: serve', next_offset: 16, complete: true } as TaskLog);
  const build = { id: 'tsk_1', service: 'web', created_at: '2026-11-30T04:00:00Z' } as Task;
  const { findByText, rerender } = render(BuildFailure, { build });
  await findByText('undefined: serve');
  await rerender({ build: { ...build } });
  expect(log).toHaveBeenCalledTimes(1);
});

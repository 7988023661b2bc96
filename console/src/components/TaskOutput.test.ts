// A task's log: read from offsets, through a failed request, and shown as plain text.
import { render } from '@testing-library/svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { ApiError } from '../lib/api';
import { tasks, type Task } from '../lib/tasks';
import TaskOutput from './TaskOutput.svelte';

const task: Task = {
  id: 't', kind: 'build', project: 'shop', service: 'web', name: null, host: null, state: 'running', cancelling: false, command: null, exit_code: null,
  error: null, image: null, created_by: 'olga', created_at: '2026-11-30T03:00:00.000Z', started_at: null, finished_at: null,
};

afterEach(() => {
  vi.useRealTimers();
  vi.restoreAllMocks();
});

test('the log continues after a failed request, without colours or redrawn lines', async () => {
  vi.useFakeTimers();
  const log = vi.spyOn(tasks, 'log')
    .mockResolvedValueOnce({ task, text: '10%\r100%\r\n\u001b[3', next_offset: 13, complete: false })
    .mockRejectedValueOnce(new ApiError(0, 'no answer', 'server unreachable'))
    .mockResolvedValueOnce({ task, text: '2m<b>ok</b>\u001b[0m', next_offset: 28, complete: true });
  const oncomplete = vi.fn();
  const { getByRole, queryByRole } = render(TaskOutput, { id: 'tsk_1', oncomplete });
  await vi.advanceTimersByTimeAsync(10_000);
  expect(getByRole('region', { name: 'Output' }).textContent).toBe('100%\n<b>ok</b>');
  expect(log.mock.calls.map(([, offset]) => offset)).toEqual([0, 13, 13]);
  expect([oncomplete.mock.calls.length, queryByRole('alert')]).toEqual([1, null]);
});

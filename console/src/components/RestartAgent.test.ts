// A restart that the server refuses, and restarting anyway.
import { fireEvent, render } from '@testing-library/svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { api, ApiError } from '../lib/api';
import { session } from '../lib/session.svelte';
import { detail } from '../testing/agents';
import RestartAgent from './RestartAgent.svelte';

afterEach(() => {
  session.user = null;
  vi.restoreAllMocks();
});

test('a refused restart shows the reason, and loses queued data only by consent', async () => {
  session.user = { name: 'olga', role: 'operator' };
  const write = vi.spyOn(api, 'write').mockRejectedValue(new ApiError(409, 'Conflict', 'the queue of otlp is lost'));
  const agent = detail({ capabilities: ['AcceptsRestartCommand'] });
  const { getByRole, findByText, getByLabelText, queryByLabelText } = render(RestartAgent, { agent });
  await fireEvent.click(getByRole('button', { name: 'Restart' }));
  expect(queryByLabelText(/Restart anyway/)).toBeNull();
  const submit = getByRole('button', { name: 'Restart agent', hidden: true });
  await fireEvent.click(submit);
  await findByText('the queue of otlp is lost');
  await fireEvent.click(getByLabelText(/Restart anyway/));
  await fireEvent.click(submit);
  expect(write.mock.calls.map(([, , body]) => body)).toEqual([false, true].map((lose_queues) => ({ agents: [agent.instance_uid], lose_queues })));
});

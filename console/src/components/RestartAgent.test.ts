// A restart that the server refuses, restarting anyway, and the outcomes.
import { fireEvent, render } from '@testing-library/svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { commands, type Restart } from '../lib/agent-commands';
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

test.each([
  ['failed', true, 'the agent exited with code 7', 'The restart failed: the agent exited with code 7'],
  ['restarted', true, null, 'The agent restarted.'],
  ['reconnected', false, 'this agent reports no result', 'The agent reconnected: this agent reports no result'],
])('the outcome %s is shown with what the server knows about it', async (state, reports_result, why, expected) => {
  session.user = { name: 'olga', role: 'operator' };
  const agent = detail({ capabilities: ['AcceptsRestartCommand'] });
  const agents = [{ instance_uid: agent.instance_uid, name: null, host: null, state, reports_result, detail: why }];
  vi.spyOn(commands, 'restart').mockResolvedValue({ id: '1', done: true, agents } as Restart);
  const { getByRole, findByText } = render(RestartAgent, { agent });
  await fireEvent.click(getByRole('button', { name: 'Restart' }));
  await fireEvent.click(getByRole('button', { name: 'Restart agent', hidden: true }));
  await findByText(expected);
});

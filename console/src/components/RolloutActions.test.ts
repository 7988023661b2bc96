// What can be done with an assignment: by state, by role, and with the reach on the button.
import { fireEvent, render } from '@testing-library/svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { assignments } from '../lib/assignments';
import { session } from '../lib/session.svelte';
import { assignment } from '../testing/agents';
import RolloutActions from './RolloutActions.svelte';

const revision = (number: number) => ({ number, author: 'olga', message: `m${number}`, created_at: '2026-11-30T03:00:00.000Z', hash: '', files: [], assignments: 0 });
const props = { assignment: assignment(), etag: '"4"', revisions: [3, 2, 1].map(revision), ondone: () => {} };

afterEach(() => {
  session.user = null;
  vi.restoreAllMocks();
});

test('a viewer is told why nothing can be done', () => {
  session.user = { name: 'eve', role: 'viewer' };
  render(RolloutActions, { props }).getByText(/Requires the operator role/);
});

test('rolling back names revision and reach, and goes all at once', async () => {
  session.user = { name: 'olga', role: 'operator' };
  const roll = vi.spyOn(assignments, 'roll').mockResolvedValue({ value: assignment(), etag: null, status: 200 });
  const { getByRole, getByText } = render(RolloutActions, { props });
  await fireEvent.click(getByRole('button', { name: 'Roll back to revision 2' }));
  getByText(/38 agents will receive revision 2, all at once/);
  await fireEvent.submit(getByRole('button', { name: 'Roll back 38 agents', hidden: true }).closest('form')!);
  await vi.waitFor(() => expect(roll).toHaveBeenCalledWith('7', 2, 100, undefined, undefined));
});

test('a rollback goes only to a revision that the assignment has rolled out', async () => {
  session.user = { name: 'olga', role: 'operator' };
  const { getByRole, queryByRole, rerender } = render(RolloutActions, { props: { ...props, assignment: assignment({ rollback_revision: 1 }) } });
  getByRole('button', { name: 'Roll back to revision 1' });
  await rerender({ ...props, assignment: assignment({ rollback_revision: null }) });
  expect(queryByRole('button', { name: /^Roll back/ })).toBeNull();
  await rerender({ ...props, assignment: assignment({ rollback_revision: null, actions: ['withdraw'] }) });
  getByRole('button', { name: 'Roll back' });
  expect(queryByRole('button', { name: 'Pause' })).toBeNull();
});

test('a paused rollout resumes for those that wait, and says that faults are forgiven', async () => {
  session.user = { name: 'olga', role: 'operator' };
  const paused = assignment({ state: 'paused', actions: ['resume', 'retry'], pause: { kind: 'failed', agent: 'a', agent_name: null, host: null, text: 'a failed' } });
  const { getByRole, getByText } = render(RolloutActions, { props: { ...props, assignment: paused } });
  await fireEvent.click(getByRole('button', { name: 'Resume for 22 agents' }));
  getByText(/only new failures pause it again/);
});

test('a rollout that stopped for its findings offers to accept them or roll back', async () => {
  session.user = { name: 'olga', role: 'operator' };
  const retry = vi.spyOn(assignments, 'retry').mockResolvedValue({ value: assignment(), etag: null, status: 200 });
  const detail = 'error logs fell from 40 a second to 0';
  const stage = { ...assignment().stage!, findings: [{ kind: 'dropped records' as const, signal: 'logs', detail, accepted: false }] };
  const stopped = assignment({ state: 'paused', actions: ['resume', 'accept', 'retry', 'roll out', 'roll back'], stage, pause: { kind: 'telemetry', agent: 'a', agent_name: null, host: null, text: detail } });
  const { getByRole, getByText, queryByRole } = render(RolloutActions, { props: { ...props, assignment: stopped } });
  getByRole('button', { name: 'Roll back to revision 2' });
  expect(queryByRole('button', { name: /Resume|Retry/ })).toBeNull();
  await fireEvent.click(getByRole('button', { name: 'Accept' }));
  await fireEvent.submit(getByText(detail).closest('form')!);
  await vi.waitFor(() => expect(retry).toHaveBeenCalledWith('7', { revision: stopped.revision, accept_findings: true }));
});

test("a secret's value that was rolled back is replaced, and its layer is not offered for editing", () => {
  session.user = { name: 'olga', role: 'operator' };
  const failed = assignment({ state: 'rolled back', config: 'KEY.staged', staged_secret: 'KEY', pause: { kind: 'failed', agent: 'a', agent_name: null, host: null, text: 'a failed' } });
  const { getByRole, queryByRole } = render(RolloutActions, { props: { ...props, assignment: failed } });
  expect(getByRole('link', { name: 'Replace the value' }).getAttribute('href')).toBe('/secrets?replace=KEY');
  expect(queryByRole('link', { name: 'Fix the configuration' })).toBeNull();
});

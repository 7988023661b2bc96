// A project's timeline, and what can be done with a restore.
import { fireEvent, render, waitFor } from '@testing-library/svelte';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { clock } from '../lib/clock.svelte';
import { plans } from '../lib/plans';
import { session } from '../lib/session.svelte';
import type { ProjectPoint, Restore } from '../lib/volumes';
import ProjectTimeline from './ProjectTimeline.svelte';
import RestoreTable from './RestoreTable.svelte';

beforeEach(() => {
  vi.spyOn(session, 'whyNot').mockReturnValue(null);
});
afterEach(() => vi.restoreAllMocks());

const planned = () => vi.spyOn(plans, 'load').mockReturnValue(new Promise(() => {}));

function point(hours: number, without_backup: string[] = []): ProjectPoint {
  const at = new Date(clock.now - hours * 3_600_000).toISOString();
  return { project: 'shop', at, without_backup, volumes: [{ volume: 'data', backup: 'bak_1', restores_to: at, continuous: false }] };
}

test('a point names what it lacks, and restoring it leaves the choice of backups to the server', async () => {
  const load = planned();
  const earlier = point(50, ['uploads']);
  const { getByRole, getAllByRole, getByText } = render(ProjectTimeline, { project: 'shop', points: [point(1), earlier], ondone: () => {} });
  const days = [...getByRole('img', { name: '2 days with a backup' }).children].map((day) => day.classList.contains('kept'));
  expect(days.slice(-4)).toEqual([false, true, false, true]);
  getByText('No backup of uploads');
  await fireEvent.click(getAllByRole('button', { name: /^Restore project shop to/ })[1]!);
  await waitFor(() => expect(load.mock.lastCall?.[0]).toEqual({ method: 'POST', path: '/restores/plan', body: { all_of: 'shop', at: earlier.at } }));
});

test('a running restore shows its progress and a silent target, and only one with an effect can be undone', async () => {
  const load = planned();
  const ended = { project: 'shop', volumes: ['data'], state: 'succeeded', created_at: point(1).at, created_by: 'ann', finished_at: point(0).at };
  const progress = { done_bytes: 250, total_bytes: 1000, stalled_seconds: 30 };
  const restores = [{ ...ended, id: 'rst_3', state: 'copying', finished_at: null, progress }, { ...ended, id: 'rst_2', undoable: true }, { ...ended, id: 'rst_1' }] as Restore[];
  const { getByRole, getByText, queryByRole } = render(RestoreTable, { restores, ondone: () => {} });
  expect(getByRole('progressbar').getAttribute('max')).toBe('1000');
  getByText(/has not answered for 30/);
  getByRole('button', { name: 'Undo restore rst_2' });
  expect(queryByRole('button', { name: /rst_1/ })).toBeNull();
  await fireEvent.click(getByRole('button', { name: 'Cancel restore rst_3' }));
  await waitFor(() => expect(load.mock.lastCall?.[0].path).toBe('/restores/rst_3/cancel/plan'));
});

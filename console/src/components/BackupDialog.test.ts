// What saving a backup schedule sends. The server keeps what a request leaves out.
import { fireEvent, render } from '@testing-library/svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { volumes, type Target, type Volume } from '../lib/volumes';
import BackupDialog from './BackupDialog.svelte';

afterEach(() => vi.restoreAllMocks());

const kept = { cron: '0 4 * * *', time_zone: 'Asia/Tokyo', retention: { last: 0, daily: 3, weekly: 0, monthly: 6 }, restore_test: { cron: '0 5 * * 0', check: 'true' } };
const existing = { ...kept, options: { target: 'server', mode: 'live' } };
const targets = [{ name: 'server', offsite: false }, { name: 'bucket', offsite: true }] as Target[];

function open(schedule: object | null) {
  const save = vi.spyOn(volumes, 'schedule').mockResolvedValue({ value: null, etag: null, status: 200 });
  const volume = { project: 'shop', name: 'data', services: ['db'], database: 'PostgreSQL', schedule } as Volume;
  const view = render(BackupDialog, { volume, targets, scheduled: true, ondone: () => {}, onclose: () => {} });
  const button = view.getByRole('button', { name: 'Save schedule', hidden: true });
  async function sent() {
    await fireEvent.submit(button.closest('form')!);
    return save.mock.lastCall?.[1];
  }
  return { ...view, button, sent };
}

test('an existing schedule keeps its settings, and its mode is not named', async () => {
  expect(await open(existing).sent()).toEqual({ ...kept, options: { target: 'server' } });
});

test('a new schedule names the defaults that the form shows', async () => {
  expect(await open(null).sent()).toMatchObject({ options: { target: 'bucket', mode: 'dump' }, retention: { last: 7 }, restore_test: null });
});

test.each([[null, /remove the schedule and set it again/], ['db', /change x-muster.backup/]])('an emptied restore test is not saved (declared by %s)', async (declared_by, remedy) => {
  const { button, getByLabelText } = open({ ...existing, declared_by });
  expect(button).toHaveProperty('disabled', false);
  await fireEvent.input(getByLabelText('Restore test'), { target: { value: '' } });
  expect(button).toHaveProperty('disabled', true);
  expect(button.closest('form')?.textContent).toMatch(remedy);
});

test('an emptied dump command is not saved', async () => {
  const { button, getByLabelText, getByText } = open({ ...kept, options: { target: 'server', mode: 'dump', dump_command: 'dump', restore_command: 'load' } });
  await fireEvent.input(getByLabelText('Dump command'), { target: { value: '' } });
  expect(button).toHaveProperty('disabled', true);
  getByText(/cannot remove the dump command/);
});

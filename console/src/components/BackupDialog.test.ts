// What saving a backup schedule sends. The server keeps what a request leaves out.
import { fireEvent, render } from '@testing-library/svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { volumes, type Target, type Volume } from '../lib/volumes';
import BackupDialog from './BackupDialog.svelte';

afterEach(() => vi.restoreAllMocks());

const kept = { cron: '0 4 * * *', time_zone: 'Asia/Tokyo', retention: { last: 0, daily: 3, weekly: 0, monthly: 6 }, restore_test: { cron: '0 5 * * 0', check: 'true' } };
const existing = { ...kept, options: { target: 'server', mode: 'live' } };
const daily = { cron: '0 3 * * *', retention: { last: 7, daily: 7, weekly: 4, monthly: 0 }, options: { target: 'bucket', mode: 'dump' } };
const targets = [{ name: 'server', offsite: false }, { name: 'bucket', offsite: true }] as Target[];

function open(schedule: object | null) {
  const save = vi.spyOn(volumes, 'schedule').mockResolvedValue({ value: null, etag: null, status: 200 });
  const volume = { project: 'shop', name: 'data', services: ['db'], database: 'PostgreSQL', schedule, policy: schedule ?? daily } as Volume;
  const view = render(BackupDialog, { volume, targets, scheduled: true, ondone: () => {}, onclose: () => {} });
  const button = view.getByRole('button', { name: 'Save schedule', hidden: true });
  async function sent() {
    await fireEvent.submit(button.closest('form')!);
    return save.mock.lastCall?.[1];
  }
  return { ...view, button, sent };
}

test('an existing schedule keeps its settings, and its mode and target are not named', async () => {
  expect(await open(existing).sent()).toEqual({ ...kept, options: {} });
});

test("a new schedule starts from the volume's policy, and names what is changed", async () => {
  const { sent, getByLabelText } = open(null);
  expect(getByLabelText('Consistency')).toHaveProperty('value', 'dump');
  await fireEvent.change(getByLabelText('Target'), { target: { value: 'server' } });
  const schedule = await sent();
  expect(schedule).toMatchObject({ cron: daily.cron, retention: daily.retention });
  expect(schedule?.options).toEqual({ target: 'server' });
});

test('an emptied restore test is turned off', async () => {
  const { sent, getByLabelText } = open(existing);
  await fireEvent.input(getByLabelText('Restore test'), { target: { value: '' } });
  expect((await sent())?.restore_test?.cron).toBe('off');
});

test('an emptied dump command is not saved', async () => {
  const { button, getByLabelText, getByText } = open({ ...kept, options: { target: 'server', mode: 'dump', dump_command: 'dump', restore_command: 'load' } });
  await fireEvent.input(getByLabelText('Dump command'), { target: { value: '' } });
  expect(button).toHaveProperty('disabled', true);
  getByText(/cannot remove the dump command/);
});

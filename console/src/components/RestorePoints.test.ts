// The days that backups can restore.
import { render } from '@testing-library/svelte';
import { expect, test } from 'vitest';
import { clock } from '../lib/clock.svelte';
import type { Backup, Volume } from '../lib/volumes';
import RestorePoints from './RestorePoints.svelte';

const backup = (hours: number, over: Partial<Backup> = {}) => ({ project: 'shop', volume: 'data', restorable: true, created_at: new Date(clock.now - hours * 3_600_000).toISOString(), ...over }) as Backup;

test("a day counts only with a restorable backup of the project's own volume", () => {
  const backups = [backup(1), backup(2), backup(50), backup(30, { restorable: false }), backup(80, { project: 'blog' }), backup(400)];
  const { getByRole } = render(RestorePoints, { volumes: [{ id: 'vol_1', project: 'shop', name: 'data' } as Volume], backups });
  const days = [...getByRole('img', { name: '2 days with a backup' }).children].map((day) => day.classList.contains('kept'));
  expect(days.slice(-4)).toEqual([false, true, false, true]);
});

// Walking through a backup's files, and putting one back.
import { fireEvent, render } from '@testing-library/svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { backupData, type BackupEntry, type FileRestore } from '../lib/backup-data';
import { plans } from '../lib/plans';
import type { Backup } from '../lib/volumes';
import { plan } from '../testing/services';
import BackupBrowser from './BackupBrowser.svelte';

afterEach(() => vi.restoreAllMocks());

const hidden = true;
const entry = (path: string, kind = 'file') => ({ path, kind, size_bytes: 4, modified_at: '2027-01-01T00:00:00Z' }) as BackupEntry;

function open() {
  vi.spyOn(backupData, 'files').mockImplementation(async (_, path, after) => {
    if (path === '') return { items: [entry('a b', 'directory'), entry('logo')] };
    return after ? { items: [entry('a b/<b>&')] } : { items: [entry('a b/100%')], next: '100%25' };
  });
  const backup = { id: 'bak_1', project: 'shop', volume: 'uploads', created_at: '2027-01-02T00:00:00Z' } as Backup;
  const ondone = vi.fn();
  return { ...render(BackupBrowser, { backup, ondone, onclose: () => {} }), ondone };
}

test('a directory is shown page by page, and any name can be downloaded', async () => {
  const { findByRole, getByRole, queryByText } = open();
  await fireEvent.click(await findByRole('button', { name: /^a b\s*\/$/, hidden }));
  await fireEvent.click(await findByRole('button', { name: 'Show more', hidden }));
  expect((await findByRole('link', { name: 'Download <b>&', hidden })).getAttribute('href')).toBe('/api/v1/backups/bak_1/download?path=a+b%2F%3Cb%3E%26');
  expect(getByRole('link', { name: 'Download 100%', hidden }).getAttribute('href')).toContain('100%25');
  expect([queryByText('logo'), queryByText('Show more')]).toEqual([null, null]);
});

test('a restore waits for its plan, and is followed to its end', async () => {
  vi.spyOn(plans, 'load').mockResolvedValue(plan({ destructive: ['logo returns to yesterday'] }));
  const started = { id: 'frs_1', path: 'logo', state: 'saving', previous_backup: 'bak_2', error: null } as FileRestore;
  const restore = vi.spyOn(backupData, 'restoreFile').mockResolvedValue(started);
  vi.spyOn(backupData, 'fileRestore').mockResolvedValue({ ...started, state: 'succeeded' });
  const { findByRole, findByText, getByRole, ondone } = open();
  await fireEvent.click(await findByRole('button', { name: 'Restore logo', hidden }));
  await findByText('logo returns to yesterday');
  await fireEvent.submit(getByRole('button', { name: 'Restore', hidden }).closest('form')!);
  expect(restore).toHaveBeenCalledWith({ backup: 'bak_1', path: 'logo' });
  await findByText('bak_2', {}, { timeout: 20_000 });
  expect(ondone).toHaveBeenCalledOnce();
});

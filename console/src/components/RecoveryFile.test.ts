// The recovery file is saved as a file and never shown.
import { fireEvent, render } from '@testing-library/svelte';
import { expect, test, vi } from 'vitest';
import { download } from '../lib/export';
import { volumes } from '../lib/volumes';
import RecoveryFile from './RecoveryFile.svelte';

vi.mock('../lib/export');
const server = { target: null, taken_at: null, copies: [{ host: 'web-1', taken_at: '2027-01-01T00:00:00Z', complete: true }], pending: false, error: null, recovery_file_saved: false };

test('an admin downloads the file after a confirmation, also without a bucket', async () => {
  vi.spyOn(volumes, 'recoveryFile').mockResolvedValue('the key');
  const { container, getByRole, getByText, findByText } = render(RecoveryFile, { server, ondone: vi.fn() });
  getByText('web-1');
  await fireEvent.click(getByRole('button', { name: 'Download recovery file' }));
  await fireEvent.submit(getByRole('button', { name: 'Download', hidden: true }).closest('form')!);
  await findByText('Keep muster-recovery.txt away from this server');
  expect(download).toHaveBeenCalledWith('muster-recovery.txt', 'text/plain', 'the key');
  expect(container.textContent).not.toContain('the key');
});

test('the button says that it needs an admin', () => {
  const { getByRole } = render(RecoveryFile, { server: null, ondone: vi.fn() });
  expect(getByRole('button', { name: 'Download recovery file', description: /admin/ })).toHaveProperty('disabled', true);
});

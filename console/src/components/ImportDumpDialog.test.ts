// An uploaded dump changes nothing until its plan is confirmed.
import { fireEvent, render } from '@testing-library/svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { api, ApiError } from '../lib/api';
import { plans } from '../lib/plans';
import type { Volume } from '../lib/volumes';
import { plan } from '../testing/services';
import ImportDumpDialog from './ImportDumpDialog.svelte';

afterEach(() => vi.restoreAllMocks());

async function upload(failure: ApiError) {
  vi.spyOn(plans, 'load').mockResolvedValue(plan({ destructive: ['the dump replaces all databases'] }));
  const value = { id: 'bak_1', databases: [{ source: 'old', target: 'shop' }] };
  const write = vi.spyOn(api, 'write').mockResolvedValue({ value, etag: null, status: 200 });
  const send = vi.spyOn(api, 'upload').mockRejectedValueOnce(failure).mockResolvedValue(undefined);
  const volume = { project: 'shop', name: 'data', database: 'PostgreSQL' } as Volume;
  const view = render(ImportDumpDialog, { volume, ondone: () => {}, onclose: () => {} });
  const submit = (name: string) => fireEvent.submit(view.getByRole('button', { name, hidden: true }).closest('form')!);
  await fireEvent.change(view.getByLabelText(/Dump of PostgreSQL/), { target: { files: [new File([new Uint8Array(1_000_001)], 'shop.sql')] } });
  await submit('Upload and check');
  return { ...view, send, submit, writes: () => write.mock.calls.map(([method, path]) => `${method} ${path}`) };
}

const lost = new ApiError(0, 'no answer', 'the upload was interrupted');

test('a dump goes in parts, repeats a lost one, and is loaded once its plan is confirmed', async () => {
  const { findByText, getByText, send, submit, unmount, writes } = await upload(lost);
  await findByText('the dump replaces all databases');
  getByText("The dump's database old is loaded as shop.");
  expect(send.mock.calls.map(([path, part]) => [path.split('=')[1], part.size])).toEqual([['0', 1_000_000], ['0', 1_000_000], ['1000000', 1]]);
  await submit('Load dump');
  await vi.waitFor(() => expect(writes()).toContain('POST /restores'));
  unmount();
  expect(writes()).toEqual(['POST /imports', 'POST /imports/bak_1/finish', 'POST /restores']);
});

test('a dump that is not confirmed is deleted', async () => {
  const { findByText, unmount, writes } = await upload(lost);
  await findByText('the dump replaces all databases');
  unmount();
  expect(writes().at(-1)).toBe('DELETE /imports/bak_1');
});

test('a refused file shows the cause, and sends no more', async () => {
  const { findByText, send, writes } = await upload(new ApiError(422, 'invalid', 'the file is empty'));
  await findByText('the file is empty');
  expect([send.mock.calls.length, writes()]).toEqual([1, ['POST /imports', 'DELETE /imports/bak_1']]);
});

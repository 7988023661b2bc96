// Editing a project's variables: only changes are sent, on the version that was shown, and never to the browser's storage.
import { fireEvent, render } from '@testing-library/svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { services, type ProjectSource } from '../lib/services';
import VariablesDialog from './VariablesDialog.svelte';

afterEach(() => void vi.restoreAllMocks());

test("a deployment's variable is kept, and the change carries the version", async () => {
  vi.spyOn(services, 'variables').mockResolvedValue({ items: [], etag: '"1"' });
  vi.spyOn(services, 'source').mockResolvedValue({ variables: { TAG: '7' }, complete: false } as unknown as ProjectSource);
  vi.spyOn(services, 'parseVariables').mockResolvedValue({ values: { KEY: 'hush' }, error: null });
  const save = vi.spyOn(services, 'changeVariables').mockResolvedValue({ value: undefined, etag: null, status: 200 });
  const { findByLabelText, findByText } = render(VariablesDialog, { project: 'shop', onclose: () => {} });
  const field = await findByLabelText('Variables');
  await fireEvent.input(field, { target: { value: 'KEY=hush' } });
  await findByText('Kept, because they came with the deployment: TAG.');
  expect(Object.keys(sessionStorage).map((key) => sessionStorage.getItem(key)).join()).not.toContain('hush');
  await fireEvent.submit(field.closest('form')!);
  expect(save).toHaveBeenCalledWith('shop', { KEY: 'hush' }, '"1"');
});

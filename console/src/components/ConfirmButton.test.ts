// A question from a list: it is about the item that was shown, and outlives its button.
import { fireEvent, render, screen } from '@testing-library/svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { api, ApiError } from '../lib/api';
import { words } from '../testing/words';
import ConfirmButton from './ConfirmButton.svelte';

afterEach(() => void vi.restoreAllMocks());

test('a deletion carries the version that was shown, and its refusal stays when the button goes', async () => {
  const write = vi.spyOn(api, 'write').mockRejectedValue(new ApiError(412, 'changed', 'changed'));
  const act = (shown: unknown) => api.remove('/things/web', shown as { etag: string });
  const { rerender } = render(ConfirmButton, { label: 'Remove', name: 'Remove web', title: 'Remove web?', action: 'Remove it', item: { etag: '"1"' }, act, children: words('x') });
  await fireEvent.click(screen.getByRole('button', { name: 'Remove web' }));
  await rerender({ item: { etag: '"2"' }, offered: false });
  expect(screen.queryByRole('button', { name: 'Remove web' })).toBeNull();
  await fireEvent.submit(document.querySelector('form')!);
  await screen.findByText(/Nothing was changed\. Close this dialog to see their version\./);
  expect(write.mock.calls).toEqual([['DELETE', '/things/web', undefined, '"1"']]);
});

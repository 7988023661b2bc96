// Bulk labels: the reach on the button, the outcome item by item in words.
import { fireEvent, render } from '@testing-library/svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { api } from '../lib/api';
import BulkLabels from './BulkLabels.svelte';

afterEach(() => void vi.restoreAllMocks());

test('the plan comes first, and what came of it is told in numbers', async () => {
  const write = vi.spyOn(api, 'write').mockResolvedValue({ value: { summary: '2 agents get gateway', matched: 2, changed: 1 }, etag: null, status: 200 });
  const ondone = vi.fn();
  const { getByLabelText, getByRole, findByText } = render(BulkLabels, { props: { chosen: { kind: 'some', uids: ['a', 'b', 'c'] }, ondone, onclose: () => {} } });
  const button = getByRole('button', { name: 'Label 3 agents', hidden: true }) as HTMLButtonElement;
  expect(button.disabled).toBe(true);
  await fireEvent.input(getByLabelText(/^Labels to set/), { target: { value: 'env=prod' } });
  expect(button.disabled).toBe(true);
  await findByText('2 agents get gateway');
  await fireEvent.submit(button.closest('form')!);
  await vi.waitFor(() => expect(ondone).toHaveBeenCalledWith('1 agent labelled, 1 agent unchanged, 1 agent not found.', 'env=prod'));
  const change = { agents: ['a', 'b', 'c'], set: { env: 'prod' }, remove: [] };
  expect(write.mock.calls.slice(0, 2)).toEqual([['POST', '/labels/preview', change], ['POST', '/labels', change]]);
});

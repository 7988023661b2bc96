// What a file wants: variables are given on, and so is the value of a missing secret.
import { fireEvent, render } from '@testing-library/svelte';
import { expect, test, vi } from 'vitest';
import WishInputs from './WishInputs.svelte';

const missing = { variables: ['TAG'], files: ['./web.env'], secrets: ['db'] };
const props = { variables: ['TAG', 'PORT'], missing, given: { variables: {}, files: {} }, onchange: () => {} };

test('a variable is marked while it is missing, and its value is handed on', async () => {
  const onchange = vi.fn();
  const { getByLabelText, getByText } = render(WishInputs, { ...props, onchange });
  getByText('2 variables used in the file');
  getByText('missing');
  await fireEvent.input(getByLabelText(/^TAG\s+not set/), { target: { value: '2' } });
  expect(onchange).toHaveBeenCalledWith({ variables: { TAG: '2' }, files: {} });
});

test('the value of a missing secret is handed on, and stays editable', async () => {
  const onchange = vi.fn();
  const { getByLabelText, rerender } = render(WishInputs, { ...props, onchange });
  await fireEvent.input(getByLabelText(/^db\s+not set/), { target: { value: 'hush' } });
  const given = { variables: {}, files: {}, secrets: { db: 'hush' } };
  expect(onchange).toHaveBeenCalledWith(given);
  await rerender({ given, missing: { ...missing, secrets: [] } });
  expect((getByLabelText('db') as HTMLInputElement).value).toBe('hush');
});

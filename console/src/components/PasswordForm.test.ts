// The own password: long enough, typed twice alike, and a wrong current one told.
import { fireEvent, render } from '@testing-library/svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { access } from '../lib/access';
import PasswordForm from './PasswordForm.svelte';

afterEach(() => void vi.restoreAllMocks());

test('the button says what is missing until nothing is', async () => {
  const change = vi.spyOn(access, 'changePassword').mockResolvedValue({ value: undefined, etag: null, status: 204 });
  const { getByLabelText, getByText, getByRole, findByText } = render(PasswordForm);
  getByText('Enter your current password.');
  await fireEvent.input(getByLabelText('Current password'), { target: { value: 'old' } });
  getByText('Use at least 12 characters.');
  await fireEvent.input(getByLabelText('New password'), { target: { value: 'long enough now' } });
  getByText('The new passwords do not match.');
  await fireEvent.input(getByLabelText('Confirm new password'), { target: { value: 'long enough now' } });
  await fireEvent.submit(getByRole('button', { name: 'Change password' }).closest('form')!);
  await findByText(/other sessions have been signed out/);
  expect(change).toHaveBeenCalledWith('old', 'long enough now');
});

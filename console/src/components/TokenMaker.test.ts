// Making a token: shown once, and what went wrong is said.
import { fireEvent, render } from '@testing-library/svelte';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { api, ApiError } from '../lib/api';
import { session } from '../lib/session.svelte';
import TokenMaker from './TokenMaker.svelte';

beforeEach(() => void (session.user = { name: 'olga', role: 'operator' }));
afterEach(() => void (session.user = null));

test('a token is made for a day and shown with the line that uses it', async () => {
  const made = { id: '1', label: 'eu', expires_at: '2026-12-01T03:15:00.000Z', token: "t'ok", agents: 0, created_at: '2026-11-30T03:15:00.000Z', last_used_at: null, revoked_at: null };
  const create = vi.spyOn(api, 'createToken').mockResolvedValue(made);
  const { getByLabelText, getByRole, findByText } = render(TokenMaker);
  await fireEvent.input(getByLabelText('Label'), { target: { value: ' eu ' } });
  await fireEvent.submit(getByRole('button', { name: 'Create token' }).closest('form')!);
  await findByText("export OPAMP_TOKEN='t'\\''ok'");
  expect(create).toHaveBeenCalledWith('eu', 86_400, { agent_labels: {}, agent_expiry_seconds: null });
  vi.restoreAllMocks();
});

test('a refusal names the reason', async () => {
  vi.spyOn(api, 'createToken').mockRejectedValue(new ApiError(403, 'refused', 'not an administrator'));
  const { getByRole, findByText } = render(TokenMaker);
  await fireEvent.submit(getByRole('button', { name: 'Create token' }).closest('form')!);
  await findByText('Could not create the token: not permitted');
  await findByText('not an administrator');
  vi.restoreAllMocks();
});

test('a viewer is not offered a token', () => {
  session.user = { name: 'eve', role: 'viewer' };
  expect(render(TokenMaker).getByRole('button', { name: 'Create token' })).toHaveProperty('disabled', true);
});

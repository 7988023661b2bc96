// Users: one is added and the invite link shown once; a refusal of the server is told.
import { fireEvent, render } from '@testing-library/svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { access } from '../lib/access';
import { ApiError } from '../lib/api';
import { session } from '../lib/session.svelte';
import UserList from './UserList.svelte';

afterEach(() => {
  session.user = null;
  vi.restoreAllMocks();
});
const olga = { name: 'olga', role: 'admin' as const, created_at: '2026-11-30T03:00:00.000Z', disabled: false };

test('a user is added with a link that is shown once', async () => {
  vi.spyOn(access, 'users').mockResolvedValue({ items: [olga] });
  vi.spyOn(access, 'addUser').mockResolvedValue({ value: { ...olga, name: 'eve', invite_url: 'made-by-server' }, etag: null, status: 201 });
  const { getByLabelText, getByRole, findByText } = render(UserList);
  await fireEvent.input(getByLabelText('Name'), { target: { value: 'eve' } });
  await fireEvent.submit(getByRole('button', { name: 'Invite user' }).closest('form')!);
  await findByText('made-by-server');
});

test('on an own account nothing is offered that locks one out, and it is said who can', async () => {
  vi.spyOn(access, 'users').mockResolvedValue({ items: [olga, { ...olga, name: 'eve' }] });
  session.user = { name: 'olga', role: 'admin' };
  vi.spyOn(access, 'createdBy').mockResolvedValue({ items: [{ kind: 'token', name: '3', label: 'rack' }] });
  const { findAllByRole, findByText, getAllByRole, getByText, getByRole } = render(UserList);
  const [own, other] = (await findAllByRole('button', { name: 'Delete' })) as HTMLButtonElement[];
  expect([own?.disabled, other?.disabled]).toEqual([true, false]);
  expect(own?.getAttribute('aria-describedby')).toBe(getByText('only another admin can change your account').id);
  expect(getAllByRole('button', { name: 'Reset password' }).map((button) => button.closest('tr'))).toEqual([other?.closest('tr')]);
  await fireEvent.click(other!);
  getByText('muster users rm eve');
  await findByText('3 (rack)');
  getByRole('heading', { name: 'Delete eve?', hidden: true });
});

test('a role changes only after a question, and a refused one is not shown', async () => {
  vi.spyOn(access, 'users').mockResolvedValue({ items: [olga] });
  const change = vi.spyOn(access, 'changeUser').mockRejectedValue(new ApiError(409, 'the last admin', 'there must be one'));
  const { findByLabelText, findByText, getByRole } = render(UserList);
  const select = (await findByLabelText('Role of olga')) as HTMLSelectElement;
  await fireEvent.change(select, { target: { value: 'viewer' } });
  expect(change).not.toHaveBeenCalled();
  await fireEvent.submit(getByRole('button', { name: 'Make viewer', hidden: true }).closest('form')!);
  await findByText('there must be one');
  expect(select.value).toBe('admin');
});

// Registries: set by admins, and a refusal of the server is told.
import { fireEvent, render } from '@testing-library/svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { ApiError, CREATE } from '../lib/api';
import { services } from '../lib/services';
import { session } from '../lib/session.svelte';
import RegistryList from './RegistryList.svelte';

afterEach(() => {
  session.user = null;
  vi.restoreAllMocks();
});

test('it needs all three, and what the server refuses is told', async () => {
  session.user = { name: 'admin', role: 'admin' };
  vi.spyOn(services, 'registries').mockResolvedValue([]);
  vi.spyOn(services, 'registryGrants').mockResolvedValue([]);
  const set = vi.spyOn(services, 'setRegistry').mockRejectedValue(new ApiError(422, 'not accepted', 'registry is a host name'));
  const { getByLabelText, getByRole, getByText, findByText } = render(RegistryList);
  getByText('Enter a registry, user and password.');
  await fireEvent.input(getByLabelText('Registry'), { target: { value: 'a/b' } });
  await fireEvent.input(getByLabelText('User'), { target: { value: 'robot' } });
  await fireEvent.input(getByLabelText('Password or token'), { target: { value: 'hush' } });
  await fireEvent.submit(getByRole('button', { name: 'Save registry' }).closest('form')!);
  await findByText('registry is a host name');
  expect(set).toHaveBeenCalledWith('a/b', 'robot', 'hush', CREATE);
});

test('an operator is told who may', async () => {
  session.user = { name: 'olga', role: 'operator' };
  vi.spyOn(services, 'registries').mockResolvedValue([]);
  vi.spyOn(services, 'registryGrants').mockResolvedValue([]);
  render(RegistryList).getByText(/Requires the admin role/);
});

test('an admin chooses the hosts and projects that get a credential', async () => {
  session.user = { name: 'admin', role: 'admin' };
  const grant = { registry: 'r.example', hosts: ['@admin'], projects: ['@all'], etag: '"1"' };
  vi.spyOn(services, 'registries').mockResolvedValue([{ registry: 'r.example', username: 'robot', created_by: 'admin', created_at: '2026-11-30T03:00:00.000Z' }]);
  vi.spyOn(services, 'registryGrants').mockResolvedValue([grant]);
  const save = vi.spyOn(services, 'grantRegistry').mockResolvedValue({ value: grant, etag: null, status: 200 });
  const { findByText, getByLabelText, getByRole } = render(RegistryList);
  await findByText(/hosts @admin; projects @all/);
  await fireEvent.click(getByRole('button', { name: 'Grant r.example' }));
  await fireEvent.input(getByLabelText('Hosts'), { target: { value: '@admin, web-1' } });
  await fireEvent.submit(getByRole('button', { name: 'Save grant', hidden: true }).closest('form')!);
  expect(save).toHaveBeenCalledWith('r.example', ['@admin', 'web-1'], ['@all'], '"1"');
});

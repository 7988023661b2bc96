// What can be done to a host: each says its reach, what has no way back asks for the name, what cannot be says why.
import { fireEvent, render } from '@testing-library/svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { hosts } from '../lib/hosts';
import { router } from '../lib/router.svelte';
import { session } from '../lib/session.svelte';
import { host } from '../testing/hosts';
import HostActions from './HostActions.svelte';

afterEach(() => {
  session.user = null;
  vi.restoreAllMocks();
});
const show = (over = {}) => render(HostActions, { host: host(over), etag: '"7"', ondone: () => {} });

test('a host that another scope shares offers no change', () => {
  session.user = { name: 'olga', role: 'operator' };
  const { getByRole, queryByRole } = show({ may_change: false });
  expect((getByRole('button', { name: 'Cordon' }) as HTMLButtonElement).disabled).toBe(true);
  expect(queryByRole('button', { name: /^Drain/ })).toBeNull();
});

test('a host is cordoned after its plan was shown', async () => {
  session.user = { name: 'olga', role: 'operator' };
  const change = vi.spyOn(hosts, 'change').mockResolvedValue({ value: host(), etag: null, status: 200 });
  const { getByRole, getByText } = show();
  await fireEvent.click(getByRole('button', { name: 'Cordon' }));
  getByText('No new replicas will be scheduled on this host. Its 2 replicas keep running until they are deployed elsewhere.');
  getByText('muster hosts set one --cordon');
  await fireEvent.submit(getByRole('button', { name: 'Cordon one', hidden: true }).closest('form')!);
  await vi.waitFor(() => expect(change).toHaveBeenCalledWith('hst_1', { mode: 'cordoned' }, '"7"'));
});

test('a host on which something runs cannot be removed, and it is said why', async () => {
  session.user = { name: 'olga', role: 'operator' };
  const view = show();
  await fireEvent.click(view.getByRole('button', { name: 'More actions' }));
  const button = view.getByRole('button', { name: 'Remove host' }) as HTMLButtonElement;
  expect(button.disabled).toBe(true);
  expect(document.getElementById(button.getAttribute('aria-describedby') ?? '')?.textContent).toContain('2 replicas are scheduled here');
});

test('removing asks for the name', async () => {
  session.user = { name: 'olga', role: 'operator' };
  const remove = vi.spyOn(hosts, 'remove').mockResolvedValue({ value: undefined, etag: null, status: 204 });
  const go = vi.spyOn(router, 'go').mockImplementation(() => {});
  const { getByRole, getByLabelText } = show({ replicas: 0, ready: 0, state: 'offline' });
  expect(getByRole('link', { name: 'Replace host' }).getAttribute('href')).toBe('/hosts/add?replace=one');
  await fireEvent.click(getByRole('button', { name: 'More actions' }));
  await fireEvent.click(getByRole('button', { name: 'Remove host' }));
  const button = getByRole('button', { name: 'Remove one', hidden: true }) as HTMLButtonElement;
  expect(button.disabled).toBe(true);
  await fireEvent.input(getByLabelText(/^Type one/), { target: { value: 'one' } });
  await vi.waitFor(() => expect(button).toHaveProperty('disabled', false));
  await fireEvent.submit(button.closest('form')!);
  await vi.waitFor(() => expect(remove).toHaveBeenCalledWith('hst_1', false));
  await vi.waitFor(() => expect(go).toHaveBeenCalledWith('/hosts'));
});

test('a host that adopts may be let to remove, and only after its name', async () => {
  session.user = { name: 'olga', role: 'operator' };
  const { getByRole } = show({ adopting: true });
  await fireEvent.click(getByRole('button', { name: 'Remove unknown containers' }));
  expect((getByRole('button', { name: 'Remove containers from one', hidden: true }) as HTMLButtonElement).disabled).toBe(true);
});

test('who may not act is told who may, once', () => {
  const { getAllByText, queryByRole } = show();
  expect(getAllByText(/Requires the operator role/)).toHaveLength(1);
  expect(queryByRole('button', { name: 'Remove host', hidden: true })).toBeNull();
});

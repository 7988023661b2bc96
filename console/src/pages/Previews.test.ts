// The page of a project's previews.
import { fireEvent, render, waitFor } from '@testing-library/svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { api } from '../lib/api';
import { isOutOfScope, tabsOf } from '../lib/navigation';
import type { Preview } from '../lib/previews';
import { routeOf } from '../lib/router.svelte';
import { services } from '../lib/services';
import { session } from '../lib/session.svelte';
import { sources, type Source } from '../lib/sources';
import { source } from '../testing/sources';
import Previews from './Previews.svelte';

afterEach(() => {
  session.user = null;
  vi.restoreAllMocks();
});

const NAME = 'shop--preview-7';
const preview = (over: Partial<Preview> = {}): Preview => ({
  name: NAME, parent: 'shop', request: 7, is_fork: false, url: 'https://pr-7.example.net', expires_at: '2099-01-01T00:00:00Z', ended: null,
  missing_variables: ['STRIPE_KEY'], merge_plan: ['update web'], data: null, source: source({ name: NAME }), ...over,
});
const waiting = source({ name: NAME, state: 'waiting', phase: 'waiting for approval' });

function open(role: 'viewer' | 'operator', items: Preview[], settings: Source['previews'] = { domain: 'pr-{number}.example.net' }) {
  session.user = { name: 'olga', role };
  vi.spyOn(sources, 'list').mockResolvedValue([source({ previews: settings })]);
  vi.spyOn(api, 'get').mockResolvedValue({ items });
  vi.spyOn(api, 'versioned').mockRejectedValue(Object.assign(new Error('not found'), { status: 404 }));
  const write = vi.spyOn(api, 'write').mockResolvedValue({ value: undefined, etag: null, status: 200 });
  const view = render(Previews, { project: 'shop' });
  const press = async (name: string) => fireEvent.click(await view.findByRole('button', { name }));
  const submit = (name: string) => fireEvent.submit(view.getByRole('button', { name, hidden: true }).closest('form')!);
  return { ...view, write, press, submit };
}

const tabs = (path: string, search = '') => tabsOf(path, search)?.parts ?? [];

test("the comment's link opens the tab", () => {
  const path = '/projects/blog/previews';
  expect(routeOf(path)).toEqual({ page: 'previews', project: 'blog' });
  expect(tabs(path).filter(({ here }) => here)).toEqual([{ href: path, name: 'Previews', here: true }]);
  expect(isOutOfScope(path)).toBe(false);
});

test('a project has the tab only while previews are on', async () => {
  const on = open('viewer', []);
  await on.findByText('No previews');
  expect(tabs('/builds', '?project=shop').map(({ name }) => name)).toContain('Previews');
  on.unmount();
  await open('viewer', [], null).findByText('Previews are off.');
  expect(tabs('/projects/shop').map(({ name }) => name)).not.toContain('Previews');
});

test('the tab appears on a page that does not read the source itself', async () => {
  session.user = { name: 'eve', role: 'viewer' };
  const get = vi.spyOn(api, 'get').mockResolvedValue({ items: [{ settings: { project: 'wiki' }, previews: {} }] });
  await vi.waitFor(() => expect(tabs('/builds', '?project=wiki').map(({ name }) => name)).toContain('Previews'));
  expect(get).toHaveBeenCalledOnce();
});

test('a preview has the title of its request, and links to it', async () => {
  const { findByText, getByRole } = open('viewer', [preview({ request_title: 'Add <b>coupons</b>', request_url: 'https://forge.test/shop/pulls/7' })]);
  await findByText('Pull request #7: Add <b>coupons</b>');
  expect(getByRole('link', { name: 'Open pull request #7' }).getAttribute('href')).toBe('https://forge.test/shop/pulls/7');
});

test("a viewer sees only this project's previews, without actions", async () => {
  const { findByText, getByText, getByRole, queryByText, queryByRole } = open('viewer', [preview(), preview({ name: 'blog--preview-8', parent: 'blog', request: 8 })]);
  await findByText('Pull request #7');
  for (const text of ['synced', 'STRIPE_KEY', 'What merging would change in production']) getByText(text);
  getByRole('link', { name: 'https://pr-7.example.net' });
  expect([queryByText('Pull request #8'), queryByRole('button', { name: `Reset ${NAME}` })]).toEqual([null, null]);
});

test('an ended preview has no link, and can only be reset', async () => {
  const { findByText, getAllByRole, queryByText } = open('operator', [preview({ ended: 'it has expired', source: waiting })]);
  await findByText('Ended, because it has expired.');
  expect(queryByText('https://pr-7.example.net')).toBeNull();
  expect(getAllByRole('button', { name: new RegExp(NAME) }).map((button) => button.textContent)).toEqual(['Reset']);
});

test.each([
  ['Approve', 'Approve commit', ['POST', `/sources/${NAME}/approve`, { commit: waiting.commit }]],
  ['Reset', 'Reset preview', ['POST', `/previews/${NAME}/reset`]],
  ['Remove', 'Remove preview', ['DELETE', `/previews/${NAME}`]],
])('%s asks first', async (button, action, call) => {
  const { press, submit, write } = open('operator', [preview({ is_fork: true, source: waiting })]);
  await press(`${button} ${NAME}`);
  expect(write).not.toHaveBeenCalled();
  await submit(action);
  expect(write.mock.calls).toEqual([call]);
});

test('a branch gets a preview', async () => {
  const { press, submit, write, getByLabelText } = open('operator', []);
  await press('Preview a branch');
  await fireEvent.input(getByLabelText('Branch'), { target: { value: ' fix/cart ' } });
  await submit('Start preview');
  expect(write.mock.calls).toEqual([['POST', '/previews', { source: 'shop', branch: 'fix/cart' }]]);
});

test('the first variable is saved without a deployment', async () => {
  vi.spyOn(services, 'parseVariables').mockResolvedValue({ values: { KEY: 'test' }, error: null });
  const { press, submit, write, findByLabelText, getByRole } = open('operator', []);
  await press('Edit variables');
  await fireEvent.input(await findByLabelText('Variables'), { target: { value: 'KEY=test' } });
  await waitFor(() => expect(getByRole('button', { name: 'Save variables', hidden: true })).toHaveProperty('disabled', false));
  await submit('Save variables');
  expect(write.mock.calls).toEqual([['PATCH', '/projects/shop--preview-variables/variables', { variables: { KEY: 'test' } }, undefined]]);
});

test('the first secret is set for all previews', async () => {
  vi.spyOn(services, 'secrets').mockRejectedValue(Object.assign(new Error('not found'), { status: 404 }));
  const { submit, write, findByText, getByLabelText } = open('operator', []);
  const section = (await findByText('Secrets of previews')).closest('details')!;
  section.open = true;
  await fireEvent(section, new Event('toggle'));
  await findByText(/No secrets yet/);
  await fireEvent.input(getByLabelText('Name'), { target: { value: 'token' } });
  await fireEvent.input(getByLabelText('Value'), { target: { value: 'test' } });
  await submit('Set secret');
  await waitFor(() => expect(write.mock.calls[0]?.slice(0, 3)).toEqual(['PUT', '/projects/shop--preview-variables/secrets/token', { content: 'dGVzdA==' }]));
});

const PASSWORD = '0f3a9c1e7b';
const copy = { is_masked: true, masking_task: null, taken_at: '2020-01-01T00:00:00Z', user: 'preview', password: PASSWORD, migrations: [] };

test('a preview without a copy says nothing about data', async () => {
  const { findByText, queryByText } = open('operator', [preview()]);
  await findByText('Pull request #7');
  expect(queryByText(/^(Data|Login|Migrations)$/)).toBeNull();
});

test.each([[true, 'Masked'], [false, 'Unmasked']])('a copy shows its kind and age (masked: %s)', async (is_masked, kind) => {
  const { findByText, queryByText } = open('operator', [preview({ data: { ...copy, is_masked } })]);
  expect((await findByText('Data')).nextElementSibling?.textContent).toMatch(new RegExp(`^${kind} copy of production, taken \\d+ d ago$`));
  expect(queryByText('Migrations')).toBeNull();
});

test('a masked copy links to the log of its masking job', async () => {
  const { findByRole } = open('operator', [preview({ data: { ...copy, masking_task: 'tsk_1' } })]);
  expect((await findByRole('link', { name: 'Log of the masking job' })).getAttribute('href')).toBe('/tasks/tsk_1');
});

test('each migration shows its duration', async () => {
  const migrations = [{ name: 'web/migrate', duration_ms: 119_000 }, { name: 'api/index', duration_ms: 420 }];
  const { findByText } = open('viewer', [preview({ data: { ...copy, migrations } })]);
  const lines = (await findByText('Migrations')).nextElementSibling!.children;
  expect([...lines].map((line) => line.textContent)).toEqual(['web/migrate took 1 min 59 s', 'api/index took 420 ms']);
});

test('the password can be copied while hidden, and shown on request', async () => {
  const writeText = vi.spyOn(navigator.clipboard, 'writeText').mockResolvedValue();
  const { container, press, getByText } = open('operator', [preview({ data: copy })]);
  await press(`Copy password of ${NAME}`);
  expect(writeText).toHaveBeenCalledWith(PASSWORD);
  expect(container.innerHTML).not.toContain(PASSWORD);
  await press(`Show password of ${NAME}`);
  getByText(PASSWORD);
  await press(`Hide password of ${NAME}`);
  expect(container.innerHTML).not.toContain(PASSWORD);
});

test('a viewer sees the user but no password', async () => {
  const { findByText, getByText, queryByRole } = open('viewer', [preview({ data: { ...copy, password: null } })]);
  await findByText('Ask an operator for the password.');
  getByText('preview');
  expect(queryByRole('button', { name: /password/ })).toBeNull();
});

test('a preview shows that it is copying data', async () => {
  const { findByText } = open('viewer', [preview({ source: source({ name: NAME, phase: 'copying data' }) })]);
  expect((await findByText('copying data')).closest('[title]')?.getAttribute('title')).toContain("copying production's databases");
});

test.each([
  ['empty', false, 'empty volumes'],
  ['masked', false, "a masked copy of production's databases"],
  ['unmasked', false, "an unmasked copy of production's databases"],
  ['unmasked', true, 'empty volumes'],
] as const)('a reset names the data it starts with (%s, fork: %s)', async (data, is_fork, expected) => {
  const { press, getByText } = open('operator', [preview({ is_fork })], { domain: 'pr-{number}.example.net', data });
  await press(`Reset ${NAME}`);
  getByText(`Its data is deleted, and it is deployed again with ${expected}.`);
});

test('new previews are described with their data', async () => {
  const { findByText, getByText, press } = open('operator', [], { domain: 'pr-{number}.example.net', data: 'masked' });
  await findByText(/^Open a pull request.* a masked copy/);
  await press('Preview a branch');
  getByText(/^It starts with a masked copy/);
});

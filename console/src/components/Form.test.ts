// Forms and their dialogs, through real ones: one request, input that survives, and no secret in storage.
import { cleanup, fireEvent, render, screen } from '@testing-library/svelte';
import { createRawSnippet } from 'svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { ApiError, CREATE } from '../lib/api';
import { sources, type Source } from '../lib/sources';
import { source } from '../testing/sources';
import { words } from '../testing/words';
import Form from './Form.svelte';
import SourceDialog from './SourceDialog.svelte';

afterEach(() => void vi.restoreAllMocks());

const field = (label: string) => screen.getByLabelText(label) as HTMLInputElement;
const type = (label: string, value: string) => fireEvent.input(field(label), { target: { value } });
const button = (name: string) => screen.getByRole('button', { name, hidden: true });
const save = () => fireEvent.submit(button('Save and sync').closest('form')!);
const stored = (): string => Object.keys(sessionStorage).map((key) => sessionStorage.getItem(key)).join();
const problem = (name: string) => new ApiError(412, name, 'That name exists: shop', null, null, { type: `urn:muster:problem:${name}` });

/** Opens the dialog as after a reload. */
function open(edited: Source | null = null) {
  cleanup();
  const onclose = vi.fn();
  render(SourceDialog, { source: edited, onsaved: () => {}, onclose });
  return { onclose, dialog: document.querySelector('dialog')! };
}

async function click(dialog: HTMLElement, pressed: HTMLElement = dialog): Promise<void> {
  await fireEvent.pointerDown(pressed);
  await fireEvent.pointerUp(dialog);
  await fireEvent.click(dialog);
}

test('a double click sends once, however fast the answer is', async () => {
  let answer = () => {};
  const act = vi.fn(() => new Promise<void>((resolve) => (answer = resolve)));
  const ondone = vi.fn();
  render(Form, { name: 'token', action: 'Create', act, ondone, children: words('x') });
  const form = button('Create').closest('form')!;
  await Promise.all([fireEvent.submit(form), fireEvent.submit(form)]);
  answer();
  await vi.waitFor(() => expect(ondone).toHaveBeenCalled());
  expect(await fireEvent.click(button('Create'), { detail: 2 })).toBe(false);
  expect(act).toHaveBeenCalledTimes(1);
});

test('a selection that ends outside does not close a dialog, and a click there does', async () => {
  const { dialog, onclose } = open();
  await click(dialog, field('Branch'));
  expect(onclose).not.toHaveBeenCalled();
  await click(dialog);
  expect(onclose).toHaveBeenCalled();
});

test('with unsent input, only the Close button closes, and it discards the input', async () => {
  const { dialog, onclose } = open();
  await type('Name', 'shop');
  await click(dialog);
  expect(await fireEvent.keyDown(field('Name'), { key: 'Escape' })).toBe(false);
  expect(onclose).not.toHaveBeenCalled();
  await fireEvent.click(button('Close'));
  expect([onclose.mock.calls.length, stored()]).toEqual([1, '']);
});

test('input returns after a reload, also in fields that other input reveals, and is gone once sent', async () => {
  const set = vi.spyOn(sources, 'set').mockResolvedValue({ source: source(), secret: null });
  open();
  await type('Name', 'shop');
  await type('Repository URL', 'git@git.test:shop.git');
  await type('Host keys (known_hosts)', 'git.test key');
  const { onclose } = open();
  await vi.waitFor(() => expect(field('Host keys (known_hosts)').value).toBe('git.test key'));
  await save();
  expect(set.mock.calls[0]).toMatchObject(['shop', { settings: { url: 'git@git.test:shop.git', known_hosts: 'git.test key' } }, CREATE]);
  await vi.waitFor(() => expect(onclose).toHaveBeenCalled());
  expect(stored()).toBe('');
});

test('a choice alone returns after a reload', async () => {
  open();
  await fireEvent.change(field('Contents'), { target: { value: 'configs' } });
  await fireEvent.click(field('Wait for CI'));
  open();
  await vi.waitFor(() => expect([field('Contents').value, field('Wait for CI').checked]).toEqual(['configs', true]));
});

test('a consent is given anew, and a discarded draft returns its radio buttons', async () => {
  const choice = (name: string, more: string) => `<label>${name}<input ${more}></label>`;
  const html = choice('Git', 'type=radio name=kind checked') + choice('Image', 'type=radio name=kind') + choice('Force', 'type=checkbox data-consent');
  const show = () => render(Form, { name: 'project', action: 'Create', act: () => {}, children: createRawSnippet(() => ({ render: () => `<div>${html}</div>` })) });
  const checked = () => ['Git', 'Image', 'Force'].filter((label) => field(label).checked);
  show();
  for (const label of ['Image', 'Force']) await fireEvent.click(field(label));
  cleanup();
  show();
  await screen.findByText('Restored your unsent input.');
  await vi.waitFor(() => expect(checked()).toEqual(['Image']));
  await fireEvent.click(button('Discard'));
  expect([checked(), stored()]).toEqual([['Git'], '']);
});

test('restored input can be discarded', async () => {
  open();
  await type('Branch', 'next');
  open();
  await screen.findByText('Restored your unsent input.');
  await fireEvent.click(button('Discard'));
  expect([field('Branch').value, stored()]).toEqual(['main', '']);
});

test.each([
  ['https://git.test/shop', 'Access token', 'hush'],
  ['git@git.test:shop', 'Private deploy key', 'hush'],
  ['https://git.test/shop', 'Repository URL', 'https://ann:hush@git.test/shop'],
])('a secret is not stored, so a reload asks first: %s, %s', async (url, label, secret) => {
  const mayReload = () => window.dispatchEvent(new Event('beforeunload', { cancelable: true }));
  open();
  await type('Name', 'shop');
  await type('Repository URL', url);
  expect(mayReload()).toBe(true);
  await type(label, secret);
  expect(stored()).toContain('shop');
  expect(stored()).not.toContain('hush');
  expect(mayReload()).toBe(false);
});

test('a name in use is refused, and the input stays', async () => {
  vi.spyOn(sources, 'set').mockRejectedValue(problem('exists'));
  const { onclose } = open();
  await type('Name', 'shop');
  await save();
  await screen.findByText('That name exists: shop');
  expect([field('Name').value, onclose.mock.calls.length]).toEqual(['shop', 0]);
});

test('after a conflict, the edits return on top of the other version, and say what they replace', async () => {
  const set = vi.spyOn(sources, 'set').mockRejectedValue(problem('changed-meanwhile'));
  const first = source();
  open({ ...first, etag: '"1"' });
  await type('Branch', 'mine');
  await save();
  await screen.findByText('Action failed: modified by another user');
  await fireEvent.click(button('Close'));

  open({ ...first, etag: '"2"', settings: { ...first.settings, branch: 'theirs', path: 'app' } });
  expect((await screen.findByText(/It replaces a newer value/)).textContent).toContain('“Branch”: theirs');
  await save();
  expect(set.mock.calls).toMatchObject([[first.name, {}, '"1"'], [first.name, { settings: { branch: 'mine', path: 'app' } }, '"2"']]);
});

// The form of a Git source, with its forge's settings.
import { fireEvent, render } from '@testing-library/svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { sources, type Source } from '../lib/sources';
import { source } from '../testing/sources';
import SourceDialog from './SourceDialog.svelte';

afterEach(() => vi.restoreAllMocks());
const forge = { kind: 'gitea' as const, url: 'https://forge.example.net', wait_for_ci: true, required_checks: ['test (linux, arm)', 'lint*'] };

function open(stored: Source | null) {
  const set = vi.spyOn(sources, 'set').mockResolvedValue({ source: source(), secret: null });
  const view = render(SourceDialog, { source: stored, onsaved: () => {}, onclose: () => {} });
  const fill = (label: string | RegExp, value: string) => fireEvent.input(view.getByLabelText(label), { target: { value } });
  async function chooseData(value: string) {
    const select = view.getByLabelText('Data of previews') as HTMLSelectElement;
    // Svelte reads the selection with `:checked`, which happy-dom does not match on options.
    vi.spyOn(select, 'querySelector').mockReturnValue([...select.options].find((option) => option.value === value)!);
    await fireEvent.change(select, { target: { value } });
  }
  async function save() {
    await fireEvent.submit(view.getByRole('button', { name: 'Save and sync', hidden: true }).closest('form')!);
    return set.mock.calls[0]?.[1];
  }
  return { ...view, fill, chooseData, save };
}

test('a source without a forge sends nothing about one', async () => {
  const request = await open(source()).save();
  expect(request).toHaveProperty('settings');
  expect(request).not.toHaveProperty('forge');
  expect(request).not.toHaveProperty('forge_token');
});

test('a source of configurations can wait for named checks', async () => {
  const { getByLabelText, fill, save } = open(source({ settings: { url: 'git@git.example.net:acme/fleet.git', kind: 'configs' } }));
  await fireEvent.click(getByLabelText('Wait for CI'));
  expect(getByLabelText('Forge token')).toHaveProperty('required', true);
  await fill('Forge token', 'secret ');
  await fill(/^Required checks/, ' test (linux, arm)\n\nlint*\n');
  expect(await save()).toMatchObject({ forge_token: 'secret', forge: { ...forge, kind: null, url: null } });
});

test('an edit keeps the token and the settings of the forge', async () => {
  const { getByLabelText, fill, save } = open(source({ forge }));
  await fill('Branch', 'release');
  expect(getByLabelText('Forge token')).toHaveProperty('required', false);
  expect(await save()).toMatchObject({ forge_token: null, forge });
});

test('not waiting for CI drops the required checks', async () => {
  const { getByLabelText, save } = open(source({ forge }));
  await fireEvent.click(getByLabelText('Wait for CI'));
  expect((await save())?.forge).toEqual({ ...forge, wait_for_ci: false, required_checks: [] });
});

test.each(['Repository URL', 'Forge URL'])('another %s needs the token again, and the forge is detected anew', async (label) => {
  const { getByLabelText, fill, save } = open(source({ forge }));
  await fill(label, 'https://other.example.net/acme/shop');
  expect(getByLabelText('Forge token')).toHaveProperty('required', true);
  expect((await save())?.forge).toMatchObject({ kind: null, wait_for_ci: true });
});

test('disconnecting the forge removes its token', async () => {
  const { getByLabelText, save } = open(source({ forge }));
  await fireEvent.click(getByLabelText(/^Disconnect the forge/));
  const request = await save();
  expect([request?.forge_token, request?.forge]).toEqual(['', {}]);
});

const previews = { domain: 'pr-{number}.example.net', limit: 9, expiry_hours: 24 };

test('previews can be turned on once there is a forge token', async () => {
  const { queryByLabelText, fill, save } = open(source());
  expect(queryByLabelText('Domain of previews')).toBeNull();
  await fill('Forge token', 'secret');
  await fill('Domain of previews', ` ${previews.domain} `);
  expect((await save())?.previews).toEqual({ domain: previews.domain });
});

test.each(['{number}.example.org', ''])('the domain "%s" keeps the limit and the expiry of previews', async (domain) => {
  const { fill, save } = open(source({ forge, previews }));
  await fill('Domain of previews', domain);
  expect((await save())?.previews).toEqual({ ...previews, domain });
});

test('unchanged previews are not sent', async () => {
  expect(await open(source({ forge, previews })).save()).not.toHaveProperty('previews');
});

test('disconnecting the forge turns previews off, and says so', async () => {
  const { getByLabelText, getByText, save } = open(source({ forge, previews }));
  await fireEvent.click(getByLabelText(/^Disconnect the forge/));
  getByText(/deletes them with their data/);
  expect((await save())?.previews?.domain).toBe('');
});

const masked = { ...previews, data: 'masked' as const, masking_job: 'web/mask' };
const RESET_WARNING = 'This change resets every preview.';

test('data can be chosen once previews have a domain', async () => {
  const { getByText, queryByText, queryByLabelText, fill, chooseData, save } = open(source({ forge }));
  expect(queryByLabelText('Data of previews')).toBeNull();
  await fill('Domain of previews', previews.domain);
  getByText(/Only PostgreSQL, MySQL, MariaDB and MongoDB databases are copied. Forks never get data./);
  expect(queryByLabelText('Masking job')).toBeNull();
  await chooseData('masked');
  await fill('Masking job', ' web/mask ');
  expect(queryByText(RESET_WARNING)).toBeNull();
  expect((await save())?.previews).toEqual({ domain: previews.domain, data: 'masked', masking_job: 'web/mask' });
});

test.each([['', false], ['mask', false], ['web/mask/all', false], [' web/mask ', true]])('the masking job "%s" is valid: %s', async (job, isValid) => {
  const { getByLabelText, fill } = open(source({ forge, previews: masked }));
  await fill('Masking job', job);
  expect((getByLabelText('Masking job') as HTMLInputElement).checkValidity()).toBe(isValid);
});

test.each(['empty', 'unmasked'])('changing to %s data warns, drops the masking job and keeps the rest', async (data) => {
  const { getByText, chooseData, save } = open(source({ forge, previews: masked }));
  await chooseData(data);
  getByText(RESET_WARNING);
  expect((await save())?.previews).toEqual({ ...previews, data, masking_job: null });
});

test('another masking job resets previews too', async () => {
  const { getByText, fill, save } = open(source({ forge, previews: masked }));
  await fill('Masking job', 'web/scrub');
  getByText(RESET_WARNING);
  expect((await save())?.previews).toEqual({ ...masked, masking_job: 'web/scrub' });
});

test('public columns are saved without a reset', async () => {
  const { queryByText, fill, save } = open(source({ forge, previews: masked }));
  await fill('Public columns', 'shops.email, staff.*');
  expect(queryByText(RESET_WARNING)).toBeNull();
  expect((await save())?.previews).toEqual({ ...masked, public_columns: ['shops.email', 'staff.*'] });
});

test('another domain keeps the data settings', async () => {
  const { queryByText, fill, save } = open(source({ forge, previews: masked }));
  await fill('Domain of previews', '{number}.example.org');
  expect(queryByText(RESET_WARNING)).toBeNull();
  expect((await save())?.previews).toEqual({ ...masked, domain: '{number}.example.org' });
});

test('a reverted choice of data is not sent', async () => {
  const { queryByText, chooseData, save } = open(source({ forge, previews: masked }));
  await chooseData('empty');
  await chooseData('masked');
  expect(queryByText(RESET_WARNING)).toBeNull();
  expect(await save()).not.toHaveProperty('previews');
});

test('turning previews off ignores an incomplete choice of data', async () => {
  const { fill, chooseData, save } = open(source({ forge, previews }));
  await chooseData('masked');
  await fill('Domain of previews', '');
  expect((await save())?.previews).toEqual({ ...previews, domain: '' });
});

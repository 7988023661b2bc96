// People, programs and what they did: users, tokens, the own password, the activity, roles.
import assert from 'node:assert/strict';
import { signInTo } from './chromium.mjs';
import { look, rejected, summary } from './steps.mjs';

export const accessCases = [
  ['a user is added, changed and deleted, and the last admin stays', async (page, server) => {
    await signInTo(page, server, '/settings');
    await summary(page, 'Signed in as admin (admin)');
    await page.getByLabel('Name', { exact: true }).fill('olga');
    await page.getByRole('button', { name: 'Add user' }).click();
    await page.getByText('Password for olga').waitFor();
    await look(page, 'settings with a password just made');
    await page.getByRole('button', { name: 'Done' }).click();
    await page.getByLabel('Role of olga').selectOption('operator');
    await server.waitFor('/users', ({ items }) => items.some(({ name, role }) => name === 'olga' && role === 'operator'));
    await rejected(page, 409, () => page.getByLabel('Role of admin').selectOption('viewer'));
    await page.getByRole('row', { name: /olga/ }).getByRole('button', { name: 'Delete' }).click();
    await page.getByLabel('Type olga to confirm').fill('olga');
    await page.getByRole('button', { name: 'Delete user' }).click();
    await page.getByRole('row', { name: /olga/ }).waitFor({ state: 'detached' });
    await page.goto(`${server.url}/activity?object=user/olga`);
    await page.getByTitle('user.delete').waitFor();
    await page.getByText('3 events that match.').waitFor();
  }, { refusals: [409] }],

  ['an API token is made, shown once, and revoked; the own password is changed', async (page, server) => {
    await signInTo(page, server, '/settings', 'operator');
    await page.getByText('Ask an admin to add or change users.').waitFor();
    await page.getByRole('link', { name: 'Tokens' }).click();
    await page.getByLabel('Label').fill('ci');
    await page.getByRole('button', { name: 'Create token' }).click();
    await page.getByText(/^muster_api_/).waitFor();
    await page.getByRole('button', { name: 'Done' }).click();
    assert.equal(await page.getByText(/^muster_api_/).count(), 0);
    await page.getByRole('button', { name: 'Revoke ci' }).click();
    await page.getByRole('button', { name: 'Revoke token' }).click();
    await page.getByRole('cell', { name: 'revoked' }).waitFor();
    await page.getByRole('link', { name: 'Account' }).click();
    await page.getByLabel('Current password').fill(server.accounts.operator.password);
    await page.getByLabel('New password', { exact: true }).fill('correct horse battery');
    await page.getByLabel('Confirm new password').fill('correct horse battery');
    await page.getByRole('button', { name: 'Change password' }).click();
    await page.getByText('Password changed.').waitFor();
  }],

  ['the activity is filtered in the address, shows before and after, and is exported by admins', async (page, server) => {
    await signInTo(page, server, '/activity');
    await summary(page, /\d events\.$/);
    await page.getByLabel('Actor').fill('operator');
    await page.getByLabel('Actor').press('Enter');
    await page.waitForURL(/actor=operator/);
    await page.getByLabel('Action', { exact: true }).fill('config');
    await page.getByLabel('Action', { exact: true }).press('Enter');
    await page.getByText('Give the gateway more memory').first().waitFor();
    await page.getByText('CLI and API').click();
    await page.getByText('muster audit --actor operator --action config').waitFor();
    const [file] = await Promise.all([page.waitForEvent('download'), page.getByRole('link', { name: 'Export NDJSON' }).click()]);
    assert.equal(file.suggestedFilename(), 'audit.ndjson');
    await page.getByRole('link', { name: 'configuration gateway' }).first().click();
    await page.getByRole('heading', { level: 1, name: 'gateway' }).waitFor();
  }],
];

// People, programs and what they did: users, tokens, the own password, the activity, roles.
import assert from 'node:assert/strict';
import { acceptInvite, signIn, signInTo } from './chromium.mjs';
import { confirm, downloaded, follow, look, open, press, rejected, summary, uidOf } from './steps.mjs';

/** Any refused request fails the case, so each page must ask only for what a scope allows. */
async function scopedUser(page, server) {
  await signInTo(page, server, '/settings');
  await press(page, 'Scope of operator');
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel('Limit to a scope').check();
  for (const [label, value] of Object.entries({ Projects: 'shop', Configurations: 'gateway, node', 'Hosts with labels': 'zone=a\nzone=b', 'Agents with labels': 'env=prod' })) await dialog.getByLabel(label).fill(value);
  await dialog.getByText('With empty hosts, the projects can run on any host').waitFor();
  await look(page, 'a scope');
  await confirm(page, 'Save scope');
  await page.getByText('projects shop; hosts zone=a or zone=b; agents env=prod; configurations gateway or node').waitFor();
  await server.api('PATCH', '/hosts/eu-2', { labels: { zone: 'c' } });
  await press(page, 'Sign out');
  await page.getByLabel('Username').waitFor();

  await signIn(page, { url: server.url, user: 'operator', password: server.accounts.operator.password });
  await page.getByRole('link', { name: /^Service shop\/web has \d of \d replicas working/ }).waitFor();
  assert.doesNotMatch(await page.getByRole('main').innerText(), /edge-7|meter|Could not/);
  const settled = async () => {
    await page.getByRole('heading', { level: 1 }).waitFor();
    await page.locator('hgroup > p, main .panel').first().waitFor();
    assert.equal(await page.getByText(/^Could not|Outside your scope/).count(), 0, page.url());
  };
  const hrefs = (name) => page.getByRole('navigation', { name, exact: true }).getByRole('link').evaluateAll((links) => links.map((link) => link.pathname));
  const visit = (path) => open(page, '/blank').then(() => open(page, path)).then(settled);
  for (const section of await hrefs('Pages')) {
    await visit(section);
    for (const tab of (await hrefs('Section pages')).slice(1)) await visit(tab);
  }
  for (const path of ['/projects/shop', '/services/shop/web', '/hosts/eu-1', '/configs/gateway', `/agents/${uidOf(3)}`]) await visit(path);
  await open(page, '/packages');
  await page.getByRole('heading', { name: 'Outside your scope' }).waitFor();
  // A project can run on a host, here eu-2, that its owner cannot open.
  for (const path of ['/services', '/projects/shop', '/services/shop/web']) {
    await page.goto(server.url + path);
    await page.getByRole('link', { name: 'eu-1' }).first().waitFor();
    await page.locator('main').getByText('eu-2').first().waitFor();
    assert.equal(await page.getByRole('link', { name: 'eu-2' }).count(), 0, path);
  }

  await follow(page, 'Settings');
  await page.getByLabel('Label', { exact: true }).fill('ci');
  await page.getByLabel('Limit to a scope').check();
  await page.getByLabel('Projects').fill('shop');
  await press(page, 'Create token');
  await page.getByRole('cell', { name: 'viewer projects shop', exact: true }).waitFor();
}

async function invite(page, server) {
  await signInTo(page, server, '/settings');
  await page.getByLabel('Name', { exact: true }).fill('shop.dev@example.com');
  await page.getByLabel('Limit to a scope').check();
  await page.getByLabel('Projects').fill('shop');
  await press(page, 'Invite user');
  const link = (await page.getByRole('region', { name: 'invite link', exact: true }).textContent()).trim();
  await acceptInvite(page, server, link);
  await summary(page, 'Nothing is in your scope yet.');
  assert.equal(new URL(page.url()).hash, '');
  await acceptInvite(page, server, link);
  await page.getByText('This link is incomplete, used or expired.').waitFor();
  await look(page, 'a used invite link');
}

export const accessCases = [
  ['invite: a teammate with a scope chooses a password, and the link works once', invite, { empty: true }],
  ['a user gets a scope, and every page that is offered works within it', scopedUser],
  ['a user is added, changed and deleted, and the last admin stays', async (page, server) => {
    await signInTo(page, server, '/settings');
    await summary(page, 'Signed in as admin (admin)');
    await page.getByLabel('Name', { exact: true }).fill('olga');
    await page.getByRole('button', { name: 'Invite user' }).click();
    await page.getByText('Invite link for olga').waitFor();
    await look(page, 'settings with a link just made');
    await page.getByRole('button', { name: 'Done' }).click();
    await page.getByLabel('Role of olga').selectOption('operator');
    await confirm(page, 'Make operator');
    await server.waitFor('/users', ({ items }) => items.some(({ name, role }) => name === 'olga' && role === 'operator'));
    await page.getByLabel('Role of admin').selectOption('viewer');
    await rejected(page, 409, () => press(page, 'Make viewer'));
    await confirm(page, 'Close');
    assert.equal(await page.getByLabel('Role of admin').inputValue(), 'admin');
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
    const entries = (await downloaded(page, () => follow(page, 'Export NDJSON'))).trim().split('\n');
    assert.ok(entries.every((line) => JSON.parse(line).action.startsWith('config')));
    assert.ok(entries.some((line) => line.includes('Give the gateway more memory')));
    await page.getByRole('link', { name: 'configuration gateway' }).first().click();
    await page.getByRole('heading', { level: 1, name: 'gateway' }).waitFor();
  }],
];

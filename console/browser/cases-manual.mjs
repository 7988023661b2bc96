// The built-in manual, and what Ctrl-K finds besides objects by name.
import assert from 'node:assert/strict';
import { addDomains } from '../sandbox/sample-domains.mjs';
import { signInTo } from './chromium.mjs';
import { follow, look, open, press } from './steps.mjs';

const heading = (page, name, level = 1) => page.getByRole('heading', { level, name, exact: true });

async function choose(page, typed, option) {
  await page.keyboard.press('Control+k');
  await page.getByRole('combobox', { name: 'Name' }).fill(typed);
  await page.getByRole('option', { name: option }).first().click();
  await page.locator('dialog').waitFor({ state: 'detached' });
}

async function manual(page, server) {
  await addDomains(server);
  const requested = [];
  page.on('request', (request) => requested.push(new URL(request.url())));
  await signInTo(page, server, '/volumes');
  await heading(page, 'Backups').waitFor();
  assert.deepEqual(requested.filter(({ pathname }) => /manual|sections/i.test(pathname)), [], 'the manual loads only on demand');

  await choose(page, 'restore without', /^Restore without Muster.*Manual$/);
  await page.waitForFunction(() => document.getElementById('restore-without-muster')?.getBoundingClientRect().top < innerHeight);
  await look(page, 'a page of the manual');
  await follow(page, 'All pages');
  await follow(page, 'Concepts');
  await heading(page, 'Concepts').waitFor();
  assert.ok(requested.every(({ origin }) => origin === server.url), 'everything comes from the server');

  for (const [typed, option, title] of [['backup', /^Back up.*Action$/, 'Backups'], ['add user', /^Invite user/, 'Settings'], ['shop.example', /Domain$/, 'Domains'], ['shop/data', /Volume$/, 'Backups']]) {
    await choose(page, typed, option);
    await heading(page, title).waitFor();
  }

  await open(page, '/secrets');
  await press(page, 'Add secret');
  await page.getByLabel('Secret name').fill('not a name');
  await page.getByLabel('Value').fill('first');
  await press(page, 'Save secret');
  const [tab] = await Promise.all([page.context().waitForEvent('page'), follow(page.getByRole('alert'), 'Learn more')]);
  await heading(tab, 'Secrets', 2).waitFor();
}

async function narrow(page, server) {
  await signInTo(page, server, '/manual');
  await heading(page, 'Manual').waitFor();
  await look(page, "the manual's contents");
  await page.goto(`${server.url}/manual/reference/host-networking#cloned-hosts`);
  await heading(page, 'Cloned hosts', 2).waitFor();
}

export const manualCases = [
  ['Ctrl-K finds the manual, actions, domains and volumes, and an error links to its section', manual, { refusals: [400] }],
  ["the manual's contents fit a phone, and a link opens a section", narrow, { empty: true, theme: 'dark', width: 360 }],
];

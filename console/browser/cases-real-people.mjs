// What people do beside configurations, on a real server with a connected agent: labels, saved views, users and roles,
// API tokens, enrolment tokens, the activity. Every name is of this run, and what was made is taken away again.
import assert from 'node:assert/strict';
import { TIMEOUT_MS } from '../sandbox/server.mjs';
import { acceptInvite, signInTo } from './chromium.mjs';
import { choose, confirm, downloaded, follow, FULL, look, open, summary } from './steps.mjs';

const stamp = () => Date.now().toString(36);
const REFUSALS = { refusals: [401] };

/** The first connected agent, as the list shows it. */
async function anyAgent(page) {
  await open(page, '/agents?state=connected');
  const row = page.locator('tbody tr').first();
  await row.waitFor();
  return { row, uid: await row.getAttribute('data-key') };
}

async function labels(page, server) {
  const label = `trial=${stamp()}`;
  await signInTo(page, server, '/agents');
  const { row, uid } = await anyAgent(page);
  await row.getByRole('checkbox').check();
  await page.getByRole('button', { name: 'Label 1 agent' }).click();
  await page.getByLabel('Labels to set, one key=value per line').fill(label);
  await page.getByRole('dialog').getByRole('button', { name: 'Label 1 agent' }).click();
  await page.getByText('1 agent labelled').waitFor();
  await open(page, `/agents?selector=${encodeURIComponent(label)}`);
  await summary(page, /^1 of \d+ agents? match/);
  await page.locator(`tr[data-key="${uid}"]`).getByText(label).waitFor();
  await page.locator(`tr[data-key="${uid}"]`).getByRole('link').click();
  await page.getByRole('link', { name: label }).waitFor();
  await page.getByRole('button', { name: 'Edit labels' }).click();
  await page.getByLabel('One key=value per line').fill('');
  await page.getByRole('button', { name: /^Save labels of / }).click();
  await page.getByText('No labels.').waitFor();
  await open(page, `/activity?action=label&object=${encodeURIComponent(`agent/${uid}`)}`);
  await page.getByTitle('label.change').first().waitFor();
}

async function savedViews(page, server) {
  const name = `Healthy ones ${stamp()}`;
  await signInTo(page, server, '/agents?health=healthy');
  await choose(page, 'Saved views');
  await page.getByLabel('Save filters and sort order as').fill(name);
  await page.getByRole('button', { name: 'Save view' }).click();
  await page.getByRole('link', { name }).waitFor();
  await look(page, 'the views');
  await page.keyboard.press('Escape');
  await open(page, '/agents');
  await choose(page, 'Saved views');
  await page.getByRole('link', { name }).click();
  await page.waitForURL(/health=healthy/);
  await choose(page, 'Saved views');
  await page.getByRole('button', { name: `Delete the view ${name}` }).click();
  await page.getByRole('link', { name }).waitFor({ state: 'detached' });
}

/** Makes a user and gives the name and the link that is shown once. */
async function madeUser(page, role) {
  const user = `olga-${stamp()}`;
  const row = page.getByRole('row', { name: new RegExp(user) });
  await page.getByLabel('Name', { exact: true }).fill(user);
  await page.locator('form', { has: page.getByRole('button', { name: 'Invite user' }) }).getByLabel('Role').selectOption(role);
  await page.getByRole('button', { name: 'Invite user' }).click();
  await page.getByText(`Invite link for ${user}`).waitFor();
  const link = (await page.getByRole('region', { name: 'invite link', exact: true }).textContent()).trim();
  await row.waitFor();
  return { user, link, row };
}

async function users(page, server) {
  await signInTo(page, server, '/settings');
  await summary(page, /^Signed in as .* \(admin\)$/);
  const { user, link, row } = await madeUser(page, 'viewer');
  await look(page, 'the settings with a link just made');
  // In a browser of their own, with what they were told.
  const other = await page.context().browser().newContext({ ignoreHTTPSErrors: true });
  const theirs = await other.newPage();
  theirs.setDefaultTimeout(TIMEOUT_MS);
  await acceptInvite(theirs, server, link);
  await theirs.getByRole('heading', { name: 'Overview' }).waitFor();
  await open(theirs, '/new-config');
  await theirs.getByText(`Requires the operator role; your role is viewer.`).first().waitFor();
  await page.getByRole('button', { name: 'Done' }).click();
  await page.getByLabel(`Role of ${user}`).selectOption('operator');
  await confirm(page, 'Make operator');
  await open(page, `/activity?object=${encodeURIComponent(`user/${user}`)}`);
  for (const action of ['user.create', 'user.change']) await page.getByTitle(action).first().waitFor();
  await look(page, 'the activity of one user');
  await open(page, '/settings');
  await row.getByRole('button', { name: 'Delete' }).click();
  await page.getByLabel(`Type ${user} to confirm`).fill(user);
  await page.getByRole('button', { name: 'Delete user' }).click();
  await row.waitFor({ state: 'detached' });
  await theirs.reload();
  await theirs.getByLabel('Username').waitFor();
  await other.close();
}

async function apiTokens(page, server) {
  const label = `ci-${stamp()}`;
  await signInTo(page, server, '/settings/tokens');
  const form = page.locator('form', { has: page.getByRole('button', { name: 'Create token' }) });
  await form.getByLabel('Label').fill(label);
  await form.getByLabel('Role').selectOption('viewer');
  await form.getByRole('button', { name: 'Create token' }).click();
  const token = (await page.getByText(/^muster_api_/).textContent()).trim();
  await page.getByRole('button', { name: 'Done' }).click();
  const ask = () => page.evaluate(async (bearer) => (await fetch('/api/v1/overview', { credentials: 'omit', headers: { authorization: `Bearer ${bearer}` } })).status, token);
  assert.equal(await ask(), 200);
  await page.getByRole('button', { name: `Revoke ${label}` }).click();
  await page.getByRole('button', { name: 'Revoke token' }).click();
  await page.getByRole('row', { name: new RegExp(label) }).getByText('revoked').waitFor();
  assert.equal(await ask(), 401);
}

async function enrolmentTokens(page, server) {
  const label = `edge-${stamp()}`;
  await signInTo(page, server, '/connect');
  await page.getByLabel('Label').fill(label);
  await page.getByRole('button', { name: 'Create token' }).click();
  await page.getByText(/^export OPAMP_TOKEN=/).waitFor();
  await open(page, '/settings/tokens');
  const row = page.getByRole('row', { name: new RegExp(label) });
  await row.getByText('enrols new agents').waitFor();
  await look(page, 'the enrolment tokens');
  await page.getByRole('button', { name: `Revoke the enrolment token ${label}` }).click();
  await page.getByRole('button', { name: 'Revoke token and disconnect 0 agents' }).click();
  await row.getByText('revoked').waitFor();
}

async function activity(page, server) {
  await signInTo(page, server, '/activity');
  await summary(page, /\d events?\.$/);
  await page.getByLabel('Action', { exact: true }).fill('session');
  await page.getByLabel('Action', { exact: true }).press('Enter');
  await page.waitForURL(/action=session/);
  await page.getByTitle('session.begin').first().waitFor();
  await page.getByText('CLI and API').click();
  await page.getByText('muster audit --action session').waitFor();
  const [head, ...rows] = (await downloaded(page, () => follow(page, 'Export CSV'))).trim().split('\n');
  assert.match(head, /\baction\b/);
  assert.ok(rows.some((row) => row.includes('session.begin')));
  await look(page, 'the activity');
}

export const realPeopleCases = [
  ['an enrolment token is made, listed and revoked', enrolmentTokens, REFUSALS],
  // These repeat tasks from cases-agents.mjs and cases-access.mjs.
  ...(FULL ? [
    ['a user is made, signs in as a viewer, is changed and deleted', users, REFUSALS],
    ['an API token opens the API until it is revoked', apiTokens, REFUSALS],
    ['agents are labelled, found by the label, and unlabelled', labels, REFUSALS],
    ['a view is saved, opened and deleted', savedViews, REFUSALS],
    ['the activity is filtered and exported', activity, REFUSALS],
  ] : []),
];

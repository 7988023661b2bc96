// What every form promises, checked on the server: one request, no lost input, no overwriting, and nothing left after signing out.
import assert from 'node:assert/strict';
import { signIn, signInTo } from './chromium.mjs';
import { confirm, downloaded, look, open, press, rejected, summary, uidOf, write } from './steps.mjs';

const items = async (server, path) => (await server.api('GET', path)).items;
const storage = (page) => page.evaluate(() => JSON.stringify([{ ...localStorage }, { ...sessionStorage }]));

async function secondTab(page, url) {
  const tab = await page.context().newPage();
  await tab.goto(url);
  return tab;
}

async function access(page, server) {
  await signInTo(page, server, '/settings/tokens');
  await page.getByLabel('Label', { exact: true }).fill('ci');
  await page.getByRole('button', { name: 'Create token' }).dblclick();
  await page.getByRole('button', { name: 'Revoke ci' }).waitFor();

  await open(page, '/settings');
  await page.getByLabel('Name', { exact: true }).fill('olga');
  await page.getByRole('button', { name: 'Invite user' }).dblclick();
  const role = page.getByLabel('Role of olga');
  await role.press('ArrowDown');
  await page.getByLabel('New role').selectOption('admin');
  await look(page, 'the question about a role');
  await confirm(page, 'Close');
  assert.deepEqual([await role.inputValue(), (await server.api('GET', '/users/olga')).role], ['viewer', 'viewer']);
  assert.equal(await page.getByRole('alert').count(), 0);
  assert.deepEqual((await items(server, '/api-tokens')).map(({ label }) => label), ['ci']);
}

async function addSource(page, server) {
  // Nothing listens there, and nothing needs to: the source is only stored.
  const url = `${server.url}/shop.git`;
  await server.api('PUT', '/sources/shop', { settings: { url, branch: 'main', poll_seconds: 0 } });
  await signInTo(page, server, '/sources');
  await page.getByRole('button', { name: 'Add source' }).dblclick();
  const branch = page.getByLabel('Branch');
  const { x, y } = await branch.boundingBox();
  await page.mouse.move(x + 60, y + 10);
  await page.mouse.down();
  await page.mouse.move(5, y);
  await page.mouse.up();
  for (const [label, value] of Object.entries({ Name: 'shop', 'Repository URL': url, Branch: 'next', 'Access token': 'hush-hush' })) await page.getByLabel(label, { exact: true }).fill(value);
  await page.mouse.click(5, y);
  for (let presses = 0; presses < 3; presses++) await page.keyboard.press('Escape');
  await rejected(page, 412, () => press(page, 'Save and sync'));
  assert.equal((await server.api('GET', '/sources/shop')).settings.branch, 'main');
  assert.doesNotMatch(await storage(page), /hush/);

  await page.reload();
  await press(page, 'Add source');
  await page.getByText('Restored your unsent input.').waitFor();
  await look(page, 'restored input');
  await page.getByLabel('Name', { exact: true }).fill('staging');
  await confirm(page, 'Save and sync');
  assert.deepEqual((await items(server, '/sources')).map(({ name, settings }) => `${name} ${settings.branch}`), ['shop main', 'staging next']);
}

async function twoEditors(page, server) {
  await server.api('PUT', '/connections/own', { own_metrics: { endpoint: 'https://otlp.example.net/v1/metrics' } });
  await signInTo(page, server, '/connections/own');
  const other = await secondTab(page, page.url());
  for (const [tab, signal] of [[page, 'Traces'], [other, 'Logs']]) {
    await press(tab, 'Edit');
    await tab.getByRole('group', { name: signal }).getByLabel('Endpoint').fill(`https://otlp.example.net/v1/${signal.toLowerCase()}`);
  }
  await confirm(other, 'Save');
  await page.getByText('revision 2 (latest)').waitFor();
  await press(page, 'Save');
  await page.getByText('modified by another user').waitFor();
  const saved = async () => Object.entries((await server.api('GET', '/connections/own')).settings).filter(([, one]) => one?.endpoint).map(([name]) => name).sort();
  assert.deepEqual(await saved(), ['own_logs', 'own_metrics']);
  await confirm(page, 'Close');
  await press(page, 'Edit');
  await page.getByText('Restored your unsent input.').waitFor();
  await confirm(page, 'Save');
  assert.deepEqual(await saved(), ['own_logs', 'own_metrics', 'own_traces']);
}

async function newProject(page, server) {
  await signInTo(page, server, '/new-project');
  await page.getByRole('radio', { name: /^Image/ }).check();
  await page.getByLabel('Image name').fill('nginx:1.29');
  await page.getByLabel('PostgreSQL').check();
  await page.getByLabel('Variables').fill('KEPT=1\nDROPPED=2');
  // There is no host yet.
  await press(page, 'Create project');
  await page.getByText('Could not create the project').waitFor();
  assert.deepEqual(await items(server, '/projects'), []);

  const host = await server.addHost({ name: 'eu-1' });
  await page.getByLabel('PostgreSQL').uncheck();
  await page.getByLabel('Variables').fill('KEPT=1');
  await page.getByRole('button', { name: 'Create project' }).dblclick();
  await summary(page, '1 service is in its desired state.');
  assert.deepEqual((await items(server, '/projects/nginx/variables')).map(({ name }) => name), ['KEPT']);
  assert.doesNotMatch(JSON.stringify(host.state.replicas), /DROPPED|postgres/);

  // The editor creates the project, and a reload there must not make the site public.
  await open(page, '/new-project');
  await page.getByRole('radio', { name: /^Compose file/ }).check();
  await write(page, 'name: api\nservices:\n  api: {image: "api:1", expose: [3000]}\n');
  await page.getByLabel('Domain').fill('api.example.net');
  await page.getByLabel('Site password').fill('open sesame');
  await press(page, 'Review the plan');
  await page.waitForURL(/\/deploy\?/);
  assert.deepEqual([(await items(server, '/projects')).length, await items(server, '/domain-rules')], [1, []]);
  assert.doesNotMatch(await storage(page), /sesame/);
  await page.reload();
  await page.getByLabel('Site password').fill('open sesame');
  await press(page, 'Deploy 1 service to 1 host');
  await summary(page, 'of api is done');
  assert.deepEqual((await items(server, '/domain-rules')).map(({ users }) => users), [['admin']]);
}

async function olderRevision(page, server) {
  await server.api('POST', '/configs', { name: 'web', message: 'One', files: [{ name: 'a.yaml', body: 'a: 1\n' }] });
  await server.api('POST', '/configs/web/revisions', { message: 'Two', files: [{ name: 'a.yaml', body: 'a: 2\n' }], based_on: 1 });
  await signInTo(page, server, '/configs/web/revisions/1');
  await press(page, 'Edit from this revision');
  await write(page, 'a: 3');
  await page.getByText(/^Draft kept/).waitFor();
  await page.reload();
  await page.getByText(/^Restored your draft/).waitFor();
  await open(page, '/configs/web/revisions/1');
  await press(page, 'Edit from this revision');
  await page.getByRole('button', { name: 'Discard and start from revision 1' }).waitFor();
  await press(page, 'Save as revision 3');
  assert.equal((await server.waitFor('/configs/web', ({ revision }) => revision === 3)).files[0].body, 'a: 3');
}

async function staleDraft(page, server) {
  await server.addHost({ name: 'eu-1' });
  const compose = (tag) => `services:\n  web: {image: "web:${tag}"}\n`;
  const deploy = async (tag) => {
    const { id } = await server.api('POST', '/projects/shop/deployments', { files: [{ name: 'compose.yaml', text: compose(tag) }] });
    await server.waitFor(`/deployments/${id}`, ({ state }) => state === 'done');
  };
  const deployed = async () => (await server.api('GET', '/projects/shop/source')).files[0].text;
  await deploy('first');
  await signInTo(page, server, '/deploy?project=shop');
  await write(page, compose('mine'));
  await summary(page, 'Plan: Deploy 1 service');
  await deploy('theirs');
  await page.getByText('web:theirs').waitFor();
  await press(page, 'Deploy 1 service to 1 host');
  const notice = page.getByText('The project was deployed again after you began this draft.');
  await notice.waitFor();
  assert.equal(await deployed(), compose('theirs'));

  await page.reload();
  await notice.waitFor();
  await look(page, 'a draft that is behind');
  await press(page, 'Keep my draft');
  await press(page, 'Deploy 1 service to 1 host');
  await summary(page, 'of shop is done');
  assert.equal(await deployed(), compose('mine'));
}

async function staleRemoval(page, server) {
  const set = (branch) => server.api('PUT', '/sources/shop', { settings: { url: `${server.url}/shop.git`, branch, poll_seconds: 0 } });
  await set('main');
  await signInTo(page, server, '/sources');
  await press(page, 'Remove shop');
  await look(page, 'a question from a row');
  await set('next');
  await page.getByText('shop.git, next').waitFor();
  await press(page, 'Remove source');
  await page.getByText('modified by another user').waitFor();
  assert.equal((await items(server, '/sources')).length, 1);
  await confirm(page, 'Close');
  await press(page, 'Remove shop');
  await confirm(page, 'Remove source');
  assert.deepEqual(await items(server, '/sources'), []);
}

async function recoveryFile(page, server) {
  await signInTo(page, server, '/backups');
  await press(page, 'Download recovery file');
  const file = await downloaded(page, () => confirm(page, 'Download'));
  const { identity } = await server.api('POST', '/backup-key/export');
  assert.ok(file.includes(identity.trim()));
}

async function signOut(page, server) {
  await page.goto(server.url);
  const other = await secondTab(page, server.url);
  for (const tab of [page, other]) await tab.getByLabel('Username').fill('admin');
  for (const tab of [page, other]) {
    await tab.getByLabel('Password').fill(server.password);
    await press(tab, 'Sign in');
    await tab.getByRole('heading', { level: 1, name: 'Overview' }).waitFor();
  }
  await open(page, '/new-config');
  await page.getByLabel('Name', { exact: true }).fill('private-draft');
  await open(other, '/settings');
  await other.getByLabel('Name', { exact: true }).fill('private-invitation');
  await press(page, 'Sign out');
  for (const tab of [page, other]) {
    await tab.getByText('You are signed out.').waitFor();
    assert.doesNotMatch(await storage(tab), /private|admin/);
  }
  assert.deepEqual((await items(server, '/users/admin/sessions')).map(({ current }) => current), [true], "only the sandbox's own session is left");

  await signIn(page, server);
  await open(page, '/settings/account');
  await page.getByText('this browser').waitFor();
  await look(page, 'the sessions');
  await page.getByRole('button', { name: /^End the session/ }).click();
  await page.getByRole('button', { name: /^End the session/ }).waitFor({ state: 'detached' });
  await assert.rejects(server.api('GET', '/session'));
}

async function outsideScope(page, server) {
  await server.api('PATCH', '/users/operator', { scope: { projects: ['shop'], agents: ['*'] } });
  await signInTo(page, server, '/hosts', 'operator');
  await page.getByRole('heading', { name: 'Outside your scope' }).waitFor();
  assert.equal(await page.getByRole('main').getByRole('button').count() + await page.getByRole('link', { name: 'Hosts', exact: true }).count(), 0);
  await open(page, `/agents/${uidOf(1)}`);
  await page.getByRole('link', { name: /^rollout \d/ }).click();
  await page.getByRole('heading', { name: 'Rollout is not in your scope' }).waitFor();
  await look(page, "another team's rollout");
  for (const path of ['/configs/gateway/revisions/1', '/configs/gateway/edit', '/services/blog/app/terminal']) {
    await page.goto(server.url + path);
    await page.getByRole('heading', { name: /is not in your scope$/ }).waitFor();
  }
}

export const formCases = [
  ['forms: a double click makes one token and one invitation, and a role waits for its confirmation', access, { empty: true }],
  ['forms: a new source survives stray input and a reload, and does not replace one with its name', addSource, { empty: true, refusals: [412] }],
  ['forms: connection settings that are edited in two tabs keep both changes', twoEditors, { empty: true, refusals: [412] }],
  ['forms: a new project has only what its form shows, and exists only once it is deployed', newProject, { empty: true, refusals: [404, 409, 422] }],
  ['forms: a draft from an older revision survives a reload', olderRevision, { empty: true }],
  ['forms: a Compose draft replaces a later deployment only when it is kept on purpose', staleDraft, { empty: true, refusals: [412] }],
  ['forms: a source that was changed after the question is not removed', staleRemoval, { empty: true, refusals: [412] }],
  ['forms: the downloaded recovery file holds the backup key', recoveryFile, { empty: true }],
  ['forms: signing out in one of two tabs leaves no session and no draft', signOut, { empty: true }],
  ['forms: a page outside the scope says so', outsideScope, { refusals: [404] }],
];

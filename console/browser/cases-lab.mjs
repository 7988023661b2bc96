// A machine from nothing, on the real binary with a real container engine: what a newcomer to hosts sees from the pasted
// command to the last thing removed. The machine is one of the lab's: tests/lab/test_console.py starts this on its wire.
import assert from 'node:assert/strict';
import { signIn } from './chromium.mjs';
import { choose, look, press, summary, unfold, write } from './steps.mjs';

const go = (page, name) => page.getByRole('navigation', { name: 'Pages' }).getByRole('link', { name, exact: true }).click();
const heading = (page, name) => page.getByRole('heading', { level: 1, name }).waitFor();
/** The steps that are ticked off, as they are read. */
const ticked = (page) => page.locator('li.done bdi').allInnerTexts();

/** The machine runs what the console shows; the console's list follows it, step by step, and is not touched meanwhile. */
async function becomesHost(page, { machine }) {
  await go(page, 'Hosts');
  await summary(page, 'No hosts yet');
  await page.getByRole('button', { name: 'Generate join command' }).click();
  const command = await page.getByRole('region', { name: 'join command' }).innerText();
  await page.getByText('Waiting for the machine.').waitFor();
  assert.deepEqual(await ticked(page), []);

  await machine('engine', false);
  await machine('paste', command);
  await page.getByText(`joined as ${machine.name}`).waitFor();
  await page.getByText(`connected from ${machine.address}, agent `).waitFor();
  await page.getByText('container engine not detected, install or start Docker').waitFor();
  assert.equal((await ticked(page)).length, 2);
  await look(page, 'a machine without an engine');

  await machine('engine', true);
  await page.getByText(`engine ${machine.engine} available`).waitFor();
  await page.getByRole('status').getByText('is ready.').waitFor();
  assert.equal((await ticked(page)).length, 4);
  await page.getByRole('status').getByRole('link', { name: machine.name }).click();
  await heading(page, machine.name);
  await page.getByText('no replicas scheduled').waitFor();
  await page.getByRole('status').filter({ hasText: 'Problems' }).getByText(/engine/).waitFor({ state: 'hidden' });
  await look(page, 'the host');
}

/** Writes a file over what stands in the editor, reads its plan, and presses its button. */
async function deploy(page, { machine }, version, plan) {
  await write(page, await machine('file', version));
  for (const line of plan) await page.getByRole('list', { name: 'Plan' }).getByText(line).first().waitFor();
  await page.getByRole('button', { name: 'Deploy 1 service to 1 host', exact: true }).click();
}

/** The first deployment: its plan, its end, and each replica on its host, well. */
async function deploysFirst(page, server) {
  await go(page, 'Projects');
  await page.getByText('New project', { exact: true }).first().click();
  await page.getByRole('radio', { name: /^Compose file/ }).check();
  await write(page, await server.machine('file', 'v1'));
  await press(page, 'Review the plan');
  await heading(page, 'Deploy page');
  await deploy(page, server, 'v1', ['web new', `2 replicas, starts, on ${server.machine.name}`]);
  await summary(page, 'Deployment 1 of page is done: 1 service changed.');
  await page.getByRole('link', { name: 'web', exact: true }).click();
  await summary(page, 'page/web is running with 2 replicas.');
  for (const replica of ['web-1', 'web-2']) {
    const row = page.getByRole('row', { name: new RegExp(`^${replica}`) });
    await row.getByText('healthy', { exact: true }).waitFor();
    await row.getByRole('link', { name: server.machine.name }).waitFor();
  }
  await look(page, 'a service that runs');
}

/** What the replicas print comes as they print it, of each of them. */
async function followsLogs(page, { machine }) {
  await page.getByRole('link', { name: 'Logs', exact: true }).click();
  await page.getByText('following', { exact: true }).waitFor();
  const lines = page.getByRole('log').locator('.line');
  const asked = lines.filter({ hasText: 'seen-in-the-console' });
  assert.equal(await asked.count(), 0);
  await machine('visit', '/seen-in-the-console');
  for (const replica of ['web-1', 'web-2']) await asked.filter({ hasText: replica }).first().waitFor();
  await look(page, 'real lines');
}

/** A shell in a real replica, under the content security policy: input, colours, the terminal's size and the exit code. */
async function opensShell(page) {
  await page.getByRole('link', { name: 'Terminal', exact: true }).click();
  await page.getByLabel('Replica').selectOption('2');
  await page.getByRole('button', { name: 'Open shell' }).click();
  await summary(page, 'Connected to web-2 on');
  const rows = page.locator('.xterm-rows');
  await page.keyboard.type("printf '\\033[38;2;255;165;0m%s\\033[0m\\n' sum-$((6 * 7)); stty size\n");
  assert.equal(await rows.getByText('sum-42').evaluate((span) => getComputedStyle(span).color), 'rgb(255, 165, 0)');
  await rows.getByText(new RegExp(`^${await rows.locator('> div').count()}\\s\\d+\\s*$`)).first().waitFor();
  await look(page, 'a terminal');
  await page.keyboard.type('exit 3\n');
  await summary(page, 'The shell exited with code 3.');
}

/** A release that cannot come is told in the engine's words, and nobody who asks the page notices. */
async function missingImage(page, server) {
  await page.getByRole('link', { name: 'page', exact: true }).first().click();
  await summary(page, '1 service is in its desired state.');
  await page.getByRole('button', { name: 'Edit files' }).click();
  await deploy(page, server, 'none', ['web changed', 'image lab/web:v1 → lab/web:none']);
  await summary(page, 'Deployment 2 of page failed and was rolled back.');
  await page.getByText('lab/web:none').first().waitFor();
  await look(page, 'a real deployment that was rolled back');
  await server.machine('kept', 'v1');
}

/** Another release, and the way back from it, without a gap. */
async function thereAndBack(page, server) {
  await page.getByRole('link', { name: 'page', exact: true }).first().click();
  await page.getByRole('button', { name: 'Edit files' }).click();
  await deploy(page, server, 'v2', ['image lab/web:v1 → lab/web:v2']);
  await summary(page, 'Deployment 3 of page is done: 1 service changed.');
  await server.machine('serves', 'v2');
  await page.getByRole('link', { name: 'web', exact: true }).click();
  await page.getByRole('button', { name: 'Roll back to release 1' }).first().click();
  await page.getByRole('button', { name: 'Roll 1 service back to release 1' }).click();
  await summary(page, 'Deployment 4 of page is done: 1 service changed.');
  await server.machine('serves', 'v1');
  await server.machine('kept', 'v1');
}

/** All of it goes: the project, then the host. */
async function removes(page, { machine }) {
  await machine('leave');
  await page.getByRole('link', { name: 'page', exact: true }).first().click();
  await unfold(page, 'Removal');
  await page.getByRole('button', { name: 'Remove project' }).click();
  await page.getByLabel('Type page to confirm').fill('page');
  await page.getByRole('button', { name: 'Remove 1 service' }).click();
  await summary(page, 'Deployment 5 of page is done: 1 service removed.');
  await machine('gone');
  await go(page, 'Hosts');
  await page.getByRole('link', { name: machine.name, exact: true }).click();
  await choose(page, 'Remove host');
  await page.getByLabel(`Type ${machine.name} to confirm`).fill(machine.name);
  await page.getByRole('button', { name: `Remove ${machine.name}` }).click();
  await summary(page, 'No hosts yet');
}

async function fromNothing(page, server) {
  await signIn(page, server);
  await becomesHost(page, server);
  await deploysFirst(page, server);
  await followsLogs(page, server);
  await opensShell(page);
  await server.machine('serves', 'v1');
  await missingImage(page, server);
  await thereAndBack(page, server);
  await removes(page, server);
}

/** tests/lab/test_first_app.py serves the repository, and checks the site and its data. */
async function firstApp(page, server) {
  const { repository, token, domain, password } = await server.machine('app');
  await signIn(page, server);
  await go(page, 'Projects');
  await page.getByText('New project', { exact: true }).first().click();
  await page.getByLabel('Repository URL').fill(repository);
  await page.getByLabel('Project name').fill('shop');
  await page.getByText('Branch, directory, access and CI').click();
  await page.getByLabel('Access token').fill(token);
  await page.getByLabel('PostgreSQL').check();
  await page.getByLabel('Domain').fill(domain);
  await page.getByLabel('Site password').fill(password);
  await page.getByText('Daily backups stay with this server').waitFor();
  await look(page, 'a new project');
  await press(page, 'Create project');
  await summary(page, 'All 2 services are in their desired state.');
  await page.getByRole('region', { name: 'Repository' }).getByText('synced', { exact: true }).waitFor();
  await page.getByRole('region', { name: 'Domains' }).getByText('valid', { exact: true }).waitFor();
  await look(page, 'a project from a repository');
  await server.machine('opens', await page.getByRole('link', { name: 'Open', exact: true }).getAttribute('href'));
  await page.getByRole('region', { name: 'Map' }).getByRole('link', { name: 'postgres-data' }).click();
  await page.getByRole('row', { name: /^shop\/postgres-data/ }).getByText('from x-muster.backup of postgres').waitFor();
}

export const labCases = [
  ['a machine becomes a host and runs what a person deploys, all of it in the console', fromNothing, { refusals: [401] }],
  ['a repository with a Dockerfile becomes an app with PostgreSQL, HTTPS and a backup', firstApp],
];

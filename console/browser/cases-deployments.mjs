// Fixing a failed deployment, and rolling back.
import assert from 'node:assert/strict';
import { deploy } from '../sandbox/sample-hosts.mjs';
import { signInTo } from './chromium.mjs';
import { confirm, follow, look, open, press, summary, write } from './steps.mjs';

// An image that never becomes healthy would get five minutes.
const deadlineOf = (image) => (image.includes('beta') ? ', deadline: 3s' : '');
const composeFile = (web, worker = 'worker:1') => `services:\n  web:\n    image: ${web}\n    x-muster: {project_variables: true${deadlineOf(web)}}\n  worker:\n    image: ${worker}\n`;
const images = async (server) => (await server.api('GET', '/services')).items.map(({ image }) => image.split('/').at(-1));
const variables = async (server) => Object.fromEntries((await server.api('GET', '/projects/shop/variables')).items.map(({ name, value }) => [name, value]));

async function missingVariable(page, server) {
  await server.addHost({ name: 'eu-1' });
  await server.api('PATCH', '/projects/shop/variables', { variables: { OLD: '1', MUSTER_POSTGRES_PASSWORD: 'generated' } });
  await deploy(server, 'shop', composeFile('web:1'));
  await deploy(server, 'shop', composeFile('needs-key:2'));
  async function showsLogOnce(where) {
    assert.equal(await page.getByRole('alert').locator('pre').innerText(), 'Error: API_KEY is not set\n    at start (server.js:12)');
    assert.equal(await page.getByText('API_KEY is not set').count(), 1);
    await look(page, where);
  }
  await signInTo(page, server, '/projects/shop');
  await showsLogOnce('a project whose deployment failed');
  await follow(page, 'See deployment 2');
  await summary(page, 'Deployment 2 of shop failed');
  await showsLogOnce('a failed deployment');
  assert.equal(await page.getByText('exited with code 1').count(), 1);

  await press(page, 'Fix variables');
  const field = page.getByRole('textbox', { name: 'Variables' });
  assert.equal(await field.inputValue(), 'OLD=1\n');
  await field.fill('A=1\nAPI KEY');
  await page.getByText('Line 2: invalid variable name; write NAME=value').waitFor();
  await field.fill('# Production\nexport API_KEY=pa$$word\nGREETING="hello\\nworld"\n');
  await page.getByText('set API_KEY, GREETING; remove OLD').waitFor();
  await page.getByRole('list', { name: 'Plan' }).waitFor();
  await look(page, 'a pasted .env file');
  await confirm(page, 'Deploy 1 service to 1 host');
  await summary(page, 'Deployment 3 of shop is done');
  assert.deepEqual(await images(server), ['needs-key:2', 'worker:1']);
  assert.deepEqual(await variables(server), { API_KEY: 'pa$$word', GREETING: 'hello\nworld', MUSTER_POSTGRES_PASSWORD: 'generated' });
  await open(page, '/deployments/2');
  await summary(page, 'Deployment 2 of shop failed');
  assert.equal(await page.getByRole('button', { name: /^Fix|^Roll back/ }).count(), 0);
}

async function wrongImage(page, server) {
  await server.addHost({ name: 'eu-1' });
  await deploy(server, 'shop', composeFile('web:1'));
  await deploy(server, 'shop', composeFile('web:beta'));
  await signInTo(page, server, '/projects/shop');
  await press(page, 'Deploy again');
  await confirm(page, 'Deploy 1 service to 1 host');
  await summary(page, 'Deployment 3 of shop failed and was rolled back.');
  await look(page, 'a failed deployment without a log');
  await follow(page, 'Fix Compose file');
  await page.getByRole('textbox', { name: 'File contents' }).getByText('web:beta').waitFor();
  await write(page, composeFile('web:2'));
  await page.getByText('image web:1 → web:2').waitFor();
  await press(page, 'Deploy 1 service to 1 host');
  await summary(page, 'Deployment 4 of shop is done');
}

async function rollBack(page, server) {
  await server.addHost({ name: 'eu-1' });
  for (const version of ['1', '2']) {
    await server.api('PATCH', '/projects/shop/variables', { variables: { MODE: version } });
    await deploy(server, 'shop', composeFile(`web:${version}`, `worker:${version}`));
  }
  await deploy(server, 'shop', composeFile('web:3', 'worker:2'));
  await signInTo(page, server, '/deployments/3');
  await press(page, 'Roll back');
  await confirm(page, 'Roll back 1 service');
  await summary(page, 'Deployment 4 of shop is done');
  assert.deepEqual(await images(server), ['web:2', 'worker:2']);

  await open(page, '/deployments/1');
  await press(page, 'Roll back to this deployment');
  await page.getByText('Roll shop back to deployment 1').waitFor();
  await page.getByText('image worker:2 → worker:1').waitFor();
  await look(page, 'the rollback of a project');
  await confirm(page, 'Roll back 2 services');
  await summary(page, 'Deployment 5 of shop is done');
  assert.deepEqual(await images(server), ['web:1', 'worker:1']);
  assert.deepEqual(await variables(server), { MODE: '1' });

  await open(page, '/deployments/2');
  await press(page, 'Roll back to this deployment');
  await page.getByLabel('What to roll back').selectOption({ label: 'web, to release 2' });
  await page.getByText('This does not change worker').waitFor();
  await page.getByLabel('What to roll back').selectOption({ label: 'The whole project' });
  await confirm(page, 'Roll back 2 services');
  await summary(page, 'Deployment 6 of shop is done');
  assert.deepEqual(await images(server), ['web:2', 'worker:2']);

  await press(page, 'Roll back');
  await page.getByLabel('What to roll back').selectOption({ label: 'web, to release 1' });
  await confirm(page, 'Roll back 1 service');
  await summary(page, 'Deployment 7 of shop is done');
  assert.deepEqual(await images(server), ['web:1', 'worker:2']);
  await open(page, '/projects/shop');
  await page.getByRole('list', { name: 'Overrides' }).getByText('web was rolled back').waitFor();
}

async function databasePassword(page, server) {
  await server.addHost({ name: 'eu-1' });
  await deploy(server, 'shop', 'services:\n  db: {image: "postgres:18", environment: {POSTGRES_PASSWORD: "${PASSWORD:-first}"}}\n');
  const { risks } = await server.api('POST', '/projects/shop/plan', { redeploy: { variables: { PASSWORD: 'second' } } });
  await signInTo(page, server, '/projects/shop');
  await press(page, 'Edit variables');
  await page.getByRole('textbox', { name: 'Variables' }).fill('PASSWORD=second');
  await page.getByRole('dialog').getByText(risks.find(({ kind }) => kind === 'credentials').text).waitFor();
}

export const deploymentCases = [
  ['deployments: a crash shows its log once, and a pasted .env fixes it in one deployment', missingVariable, { empty: true }],
  ['deployments: a failed one is deployed again, and its own file is fixed', wrongImage, { empty: true, theme: 'dark', width: 360 }],
  ['deployments: the latest is rolled back, and an older one returns with its variables', rollBack, { empty: true }],
  ["deployments: the plan warns of a change to a database's password", databasePassword, { empty: true }],
];

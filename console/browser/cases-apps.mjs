// New projects from an image and from a Compose file. tests/lab/test_first_app.py has one from a repository.
import assert from 'node:assert/strict';
import { signInTo } from './chromium.mjs';
import { look, open, press, summary, write } from './steps.mjs';

async function imageAndComposeFile(page, server) {
  await server.addHost({ name: 'eu-1' });
  await signInTo(page, server, '/new-project');
  await page.getByRole('radio', { name: /^Image/ }).check();
  await page.getByLabel('Image name').fill('nginx:1.29');
  await page.getByLabel('PostgreSQL').check();
  await page.getByLabel('MariaDB').check();
  assert.equal(await page.getByLabel('PostgreSQL').isChecked(), false);
  await page.getByRole('region', { name: 'Preview' }).getByText('Daily backup').waitFor();
  await look(page, 'a new project from an image');
  await press(page, 'Create project');
  await summary(page, 'All 2 services are in their desired state.');
  assert.match(await page.getByRole('link', { name: 'Open', exact: true }).getAttribute('href'), /^http:\/\/[^/]+:3\d{4}$/);
  await look(page, 'a project that runs');

  await open(page, '/new-project');
  await page.getByRole('radio', { name: /^Compose file/ }).check();
  await write(page, 'name: nginx\nservices:\n  api: {image: "api:1", expose: [3000]}\n');
  await page.getByLabel('Valkey').check();
  await page.getByLabel('Domain').fill('api.example.net');
  await page.getByLabel('Site password').fill('open sesame');
  await press(page, 'Review the plan');
  await page.getByText('A project or Git source named nginx exists.').waitFor();
  await page.getByLabel('Project name').fill('api');
  await press(page, 'Review the plan');
  await press(page, 'Deploy 2 services to 1 host');
  await summary(page, 'Deployment 2 of api is done');
  const [[domain], [rules]] = await Promise.all(['/domains', '/domain-rules'].map(async (path) => (await server.api('GET', path)).items));
  assert.deepEqual([domain.service, domain.port, rules.name, rules.users], ['api', 3000, 'api.example.net', ['admin']]);
}

export const appCases = [['apps: an image and a Compose file become projects with a database', imageAndComposeFile, { empty: true, refusals: [404] }]];

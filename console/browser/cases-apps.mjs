// New projects from an image and from a Compose file. tests/lab/test_first_app.py has one from a repository.
import assert from 'node:assert/strict';
import { startBuild } from '../sandbox/sample-work.mjs';
import { signInTo } from './chromium.mjs';
import { choose, confirm, look, open, press, summary, write } from './steps.mjs';

async function imageAndComposeFile(page, server) {
  const host = await server.addHost({ name: 'eu-1' });
  await signInTo(page, server, '/new-project');
  await page.getByRole('radio', { name: /^Image/ }).check();
  await page.getByLabel('Image name').fill('nginx:1.29');
  await page.getByLabel('PostgreSQL').check();
  await page.getByLabel('MariaDB').check();
  assert.equal(await page.getByLabel('PostgreSQL').isChecked(), false);
  await page.getByRole('region', { name: 'Preview' }).getByText('Daily backup').waitFor();
  await page.getByLabel('Variables').fill('GREETING=hello\nDATABASE_URL=postgres://localhost');
  await page.getByText('The app gets DATABASE_URL from its new database').waitFor();
  await look(page, 'a new project from an image');
  await press(page, 'Create project');
  await summary(page, 'All 2 services are in their desired state.');
  assert.match(await page.getByRole('link', { name: 'Open', exact: true }).getAttribute('href'), /^http:\/\/[^/]+:3\d{4}$/);
  assert.match(JSON.stringify(host.state.replicas.find(({ service }) => service === 'web')), /GREETING\W+hello/);
  await look(page, 'a project that runs');

  await open(page, '/new-project');
  await page.getByRole('radio', { name: /^Compose file/ }).check();
  await write(page, 'name: nginx\nservices:\n  api: {image: "api:1", expose: [3000]}\n');
  await page.getByLabel('Valkey').check();
  await page.getByLabel('Domain').fill('api.example.net');
  await page.getByLabel('Site password').fill('open sesame');
  await press(page, 'Review the plan');
  await page.getByText('A project named nginx exists.').waitFor();
  await page.getByLabel('Project name').fill('api');
  await press(page, 'Review the plan');
  await press(page, 'Deploy 2 services to 1 host');
  await summary(page, 'Deployment 2 of api is done');
  const [[domain], [rules]] = await Promise.all(['/domains', '/domain-rules'].map(async (path) => (await server.api('GET', path)).items));
  assert.deepEqual([domain.service, domain.port, rules.name, rules.users], ['api', 3000, 'api.example.net', ['admin']]);
}

async function addDatabase(page, server) {
  const host = await server.addHost({ name: 'eu-1' });
  const web = () => host.state.replicas.findLast(({ service }) => service === 'web');
  await signInTo(page, server, '/new-project');
  await page.getByRole('radio', { name: /^Image/ }).check();
  await page.getByLabel('Image name').fill('nginx:1.29');
  await press(page, 'Create project');
  await summary(page, '1 service is in its desired state.');
  await choose(page, 'Add a database');
  await look(page, 'the choice of a database');
  await press(page.getByRole('dialog'), 'Review the plan');
  await confirm(page, 'Deploy 2 services to 1 host');
  await summary(page, 'Deployment 2 of nginx is done');

  await open(page, '/services/nginx/postgres');
  const connect = page.getByRole('region', { name: 'Connect', exact: true });
  await connect.getByText('postgresql://app:PASSWORD@postgres:5432/app').waitFor();
  await connect.getByText('muster port-forward nginx/postgres 5432').waitFor();
  assert.equal(await page.getByRole('region', { name: 'Placement' }).count(), 0);
  await look(page, 'a database');
  await press(connect, 'Show password');
  const url = await connect.getByText(/app:[0-9a-f]+@postgres/).innerText();
  assert.ok(JSON.stringify(web()).includes(url), 'it is the URL that the app gets');

  const containers = async () => (await server.api('GET', '/services/nginx/web')).replicas.map(({ id }) => id);
  const [before] = await containers();
  await open(page, '/projects/nginx');
  await press(page, 'Redeploy');
  await page.getByRole('button', { name: 'Deploy 2 services to 1 host' }).waitFor();
  await look(page, 'the plan of a redeployment');
  await confirm(page, 'Deploy 2 services to 1 host');
  await summary(page, 'Deployment 3 of nginx is done');
  assert.ok((await containers()).some((id) => id !== before));

  await open(page, '/projects/nginx');
  await choose(page, 'Add a volume');
  await page.getByLabel('Directory in the container').fill('/uploads');
  await press(page.getByRole('dialog'), 'Review the plan');
  await confirm(page, 'Deploy 1 service to 1 host');
  await summary(page, 'Deployment 4 of nginx is done');
  assert.ok(JSON.stringify(web()).includes('/uploads') && JSON.stringify(web()).includes(url), 'the app has both additions');
}

async function withinScope(page, server) {
  const host = await server.addHost({ name: 'eu-1' });
  const { password } = await server.api('POST', '/users', { name: 'team', role: 'operator', scope: { projects: ['blog', 'nginx', 'api'] } });
  await signInTo(page, { url: server.url, user: 'team', password }, '/new-project');
  await page.getByLabel('Image name').fill('nginx:1.29');
  await page.getByLabel('Variables').fill('GREETING=hello');
  await look(page, 'a new project within a scope');
  assert.equal(await page.getByText(/no host/i).count(), 0);
  await press(page, 'Create project');
  await summary(page, '1 service is in its desired state.');
  assert.match(JSON.stringify(host.state.replicas), /GREETING\W+hello/);

  await open(page, '/new-project');
  await page.getByRole('radio', { name: /^Compose file/ }).check();
  await write(page, 'name: api\nservices:\n  api: {image: "api:${TAG}"}\n');
  await page.getByLabel('Variables').fill('TAG=7');
  await press(page, 'Review the plan');
  await press(page, 'Deploy 1 service to 1 host');
  await summary(page, 'Deployment 2 of api is done');
  assert.match((await server.api('GET', '/services/api/api')).image, /api:7$/);
  await open(page, '/projects/api');
  await press(page, 'Edit variables');
  await page.getByRole('textbox', { name: 'Variables' }).fill('TAG=7\nUNUSED=1');
  await page.getByText('Changes: set UNUSED.').waitFor();
  await confirm(page, 'Save variables');
  await page.getByRole('cell', { name: 'UNUSED' }).waitFor();

  const { id, tasks } = await startBuild(server);
  await tasks.print(id, '#6 RUN go build\nmain.go:7: undefined: serve\n');
  await tasks.finish(id, { status: 'failed', error: 'go build exited with code 1' });
  await server.waitFor(`/tasks/${id}`, (task) => task.finished_at);
  await open(page, '/projects/blog');
  await page.getByRole('alert').filter({ hasText: 'The build of api failed.' }).getByText('undefined: serve').waitFor();
  await look(page, 'a failed build within a scope');
}

export const appCases = [
  ['a project from an image gets a database, shows how to connect to it, and is redeployed', addDatabase, { empty: true }],
  ['apps: a user with a scope creates projects with variables, and sees a failed build', withinScope, { empty: true, refusals: [404] }],
  ['apps: an image and a Compose file become projects with a database', imageAndComposeFile, { empty: true, refusals: [404] }],
];

// Git sources, against a repository that `git http-backend` serves on loopback.
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { pushImage } from '../sandbox/sample-work.mjs';
import { signInTo } from './chromium.mjs';
import { choose, confirm, follow, look, open, press, summary } from './steps.mjs';

/** The part of Gitea's API that a source uses. Every commit has these statuses. */
function answerAsForge(request, response, statuses) {
  const { pathname, searchParams } = new URL(request.url, 'http://forge');
  const body = pathname.endsWith('/status') ? { statuses: searchParams.get('page') === '1' ? statuses : [] } : { id: 1 };
  request.resume();
  response.writeHead(200, { 'content-type': 'application/json', connection: 'close' }).end(JSON.stringify(body));
}

async function startRepository(statuses = []) {
  const cwd = await mkdtemp(join(tmpdir(), 'muster-git-'));
  const env = { PATH: process.env.PATH, GIT_PROJECT_ROOT: cwd, GIT_HTTP_EXPORT_ALL: '1' };
  const git = (...args) => promisify(execFile)('git', ['-c', 'user.name=Ann', '-c', 'user.email=ann@example.net', ...args], { cwd, env });
  await git('init', '-b', 'main');
  const server = createServer((request, response) => {
    if (request.url.startsWith('/api/v1/')) return answerAsForge(request, response, statuses);
    const [path, query = ''] = request.url.replace('/acme/shop', '/').split('?');
    const cgi = { PATH_INFO: path, QUERY_STRING: query, REQUEST_METHOD: request.method, CONTENT_TYPE: request.headers['content-type'] };
    const backend = execFile('git', ['http-backend'], { env: { ...env, ...cgi }, encoding: 'buffer' }, (_, output) => {
      response.writeHead(200, { 'content-type': /Content-Type: (.*)/.exec(output)?.[1] ?? 'text/plain', connection: 'close' }).end(output.subarray(output.indexOf('\r\n\r\n') + 4));
    });
    // The backend may exit without reading.
    request.pipe(backend.stdin.on('error', () => {}));
  }).unref();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return {
    url: `http://127.0.0.1:${server.address().port}/acme/shop.git`,
    async commit(message, text, file = 'compose.yaml') {
      await writeFile(join(cwd, file), text);
      await git('add', '.');
      await git('commit', '-m', message);
    },
    close: () => (server.close(), rm(cwd, { recursive: true })),
  };
}

const composeFile = (services) => `services:\n${services.map((name) => `  ${name}: {image: "nginx:1.29"}\n`).join('')}`;

async function lifecycle(page, server) {
  const repository = await startRepository();
  try {
    await repository.commit('First version', composeFile(['web', 'worker']));
    await server.addHost({ name: 'eu-1' });
    await signInTo(page, server, '/services');
    await follow(page, 'Git sources');
    await press(page, 'Add source');
    await page.getByLabel('Name').fill('shop');
    await page.getByLabel('Repository URL').fill(repository.url);
    await page.getByText('More settings').click();
    await page.getByLabel('Poll interval').fill('0');
    await look(page, 'a new source');
    await confirm(page, 'Save and sync');
    await page.getByRole('region', { name: 'webhook secret' }).waitFor();
    await page.getByText('synced', { exact: true }).waitFor();

    await repository.commit('Drop the worker', composeFile(['web']));
    await press(page, 'Sync shop');
    await summary(page, '1 failed or waiting for approval');
    await look(page, 'a commit that waits');
    await press(page, 'Approve shop');
    await confirm(page, 'Approve commit');
    await page.getByRole('link', { name: 'Deployment 2' }).waitFor();
    await press(page, 'Remove shop');
    await confirm(page, 'Remove source');
    await summary(page, 'No sources yet');
  } finally {
    await repository.close();
  }
}

async function withForge(page, server) {
  const repository = await startRepository([{ context: 'test', status: 'failure' }, { context: 'lint', status: 'success' }]);
  const synced = (id) => server.waitFor('/sources/shop', ({ state, deployment }) => state === 'synced' && deployment === id);
  try {
    await repository.commit('First version', composeFile(['web']));
    await server.addHost({ name: 'eu-1' });
    await signInTo(page, server, '/sources');
    await press(page, 'Add source');
    await page.getByLabel('Name').fill('shop');
    await page.getByLabel('Repository URL').fill(repository.url);
    await page.getByLabel('Forge token').fill('token');
    await page.getByLabel('Wait for CI').check();
    await page.getByLabel('Required checks').fill('test');
    await look(page, 'a source that waits for CI');
    await confirm(page, 'Save and sync');
    await page.getByText('CI failed', { exact: true }).waitFor();
    await page.getByRole('list', { name: 'Checks' }).getByText('lint').waitFor();
    await look(page, 'a commit that failed CI');
    await press(page, 'Skip CI for shop');
    await confirm(page, 'Deploy without CI');
    await synced('1');

    await open(page, '/projects/shop');
    await choose(page, 'Add a volume');
    await page.getByLabel('Directory in the container').fill('/uploads');
    await confirm(page, 'Add volume');
    await follow(page, 'Review it');
    await press(page, 'Approve shop');
    await confirm(page, 'Approve commit');
    await synced('2');
    await open(page, '/projects/shop');
    await page.getByRole('region', { name: 'Repository' }).getByText('/uploads').waitFor();
    await look(page, 'a repository with a volume');
    await press(page, 'Edit source');
    await confirm(page, 'Save and sync');
    const { forge, volumes } = await server.api('GET', '/sources/shop');
    assert.deepEqual([forge, volumes], [{ kind: 'gitea', url: null, wait_for_ci: true, required_checks: ['test'] }, ['/uploads']]);

    await press(page, 'App settings');
    await page.getByLabel('Volume at /uploads').uncheck();
    await confirm(page, 'Save and deploy');
    await server.waitFor('/sources/shop', ({ phase }) => phase === 'waiting for approval');
  } finally {
    await repository.close();
  }
}

async function fillDomain(page, button, name) {
  await press(page, button);
  await page.getByLabel('Domain name').fill(name);
  await page.getByLabel('Password', { exact: true }).fill('open sesame');
}

async function publishedPorts(page, server) {
  const repository = await startRepository();
  const synced = (id) => server.waitFor('/sources/shop', ({ state, deployment }) => state === 'synced' && deployment === id);
  const runningBuild = async () => (await server.waitFor('/tasks?kind=build', ({ items }) => items[0]?.state === 'running')).items[0].id;
  try {
    await repository.commit('First version', 'FROM scratch\nEXPOSE 3000\n', 'Dockerfile');
    const { tasks } = await server.addHost({ name: 'eu-1' });
    await server.api('PUT', '/sources/shop', { settings: { url: repository.url, branch: 'main' } });
    await tasks.finish(await runningBuild(), { status: 'failed', error: 'no space left on device' });
    await signInTo(page, server, '/projects/shop');
    await page.getByRole('alert').getByText('no space left on device').waitFor();
    await press(page, 'Retry');
    await tasks.finish(await runningBuild(), { digest: await pushImage(server, 'shop/web', 'built') });
    await summary(page, '1 service is in its desired state.');
    await synced('1');

    await fillDomain(page, 'Add domain', 'shop.example.net');
    await confirm(page, 'Add');
    await server.waitFor('/services/shop/web', ({ ports }) => /^127\.0\.0\.1:3\d{4}\/tcp → 3000$/.test(ports.join()));

    const app = (await server.api('GET', '/sources/shop')).app;
    await server.api('DELETE', '/domains/shop.example.net');
    await server.api('PUT', '/sources/shop', { settings: { url: repository.url, branch: 'main' }, app: { ...app, domain: 'shop.example.net' } });
    await synced('2');
    await open(page, '/projects/shop');
    await fillDomain(page, 'Change domain', 'new.example.net');
    await look(page, 'the domain of a repository');
    await confirm(page, 'Save and deploy');
    await page.getByRole('row', { name: /^new.example.net/ }).getByText('password for admin').waitFor();
    await synced('3');

    await repository.commit('Add a Compose file', 'services:\n  web: {image: "nginx:1.29", ports: ["8080:80"]}\n');
    await server.api('POST', '/sources/shop/sync');
    await synced('4');
    await fillDomain(page, 'Add domain', 'other.example.net');
    await confirm(page, 'Add');
    await server.waitFor('/services/shop/web', ({ ports }) => ports.join() === '127.0.0.1:8080/tcp → 80');
  } finally {
    await repository.close();
  }
}

async function overrides(page, server) {
  const repository = await startRepository();
  const version = (number) => `services:\n  web: {image: "web:${number}", x-muster: {project_variables: true}}\n`;
  const synced = (id) => server.waitFor('/sources/shop', ({ state, deployment }) => state === 'synced' && deployment === id);
  const listed = page.getByRole('list', { name: 'Overrides' });
  async function finishes(id, image) {
    await summary(page, `Deployment ${id} of shop is done`);
    assert.equal((await server.api('GET', '/services/shop/web')).image.split('/').at(-1), image);
    await open(page, '/projects/shop');
  }
  try {
    await repository.commit('First version', version(1));
    await server.addHost({ name: 'eu-1' });
    await server.api('PUT', '/sources/shop', { settings: { url: repository.url, branch: 'main' } });
    await synced('1');
    await repository.commit('Second version', version(2));
    await server.api('POST', '/sources/shop/sync');
    await synced('2');
    await signInTo(page, server, '/deployments/2');
    await press(page, 'Roll back');
    await confirm(page, 'Roll back 1 service');
    await finishes(3, 'web:1');

    await press(page, 'Edit variables');
    await page.getByRole('textbox', { name: 'Variables' }).fill('MODE=1');
    await confirm(page, 'Deploy 1 service to 1 host');
    await finishes(4, 'web:1');
    await listed.getByText('web was rolled back to First version').waitFor();
    await page.getByRole('region', { name: 'Repository' }).getByText('superseded').waitFor();
    await look(page, 'a project with an override');

    await press(page, 'End overrides');
    await page.getByText('image web:1 → web:2').waitFor();
    await confirm(page, 'Deploy 1 service to 1 host');
    await finishes(5, 'web:2');
    await page.getByText('Runs commit Second version').waitFor();
    assert.equal(await listed.count(), 0);

    await server.api('POST', '/projects/shop/deployments', { redeploy: {}, files: [{ name: 'compose.yaml', text: version(7) }] });
    await listed.getByText('web was edited').waitFor();
    assert.equal(await page.getByRole('button', { name: 'End overrides' }).count(), 0);
    await server.waitFor('/deployments/6', ({ state }) => state === 'done');
    await follow(page, 'sync the Git source');
    await press(page, 'Sync shop');
    await follow(page, 'Deployment 7');
    await finishes(7, 'web:2');

    await synced('7');
    await server.api('DELETE', '/projects/shop');
    await page.getByText('The repository is not deployed.').waitFor();
  } finally {
    await repository.close();
  }
}

export const sourceCases = [
  ['sources: a commit that failed CI is let through, gets a volume, and an edit keeps the forge', withForge, { empty: true }],
  ['sources: the project names its commit, and a rollback outlasts a new variable until it is ended', overrides, { empty: true }],
  ["sources: a password closes the port of a Dockerfile and of a Compose file", publishedPorts, { empty: true, refusals: [404] }],
  ['sources: a repository is deployed, and a commit that removes a service waits for approval', lifecycle, { empty: true, theme: 'dark', width: 360 }],
];

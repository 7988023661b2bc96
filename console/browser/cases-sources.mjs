// Git sources, against a repository that `git http-backend` serves on loopback.
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { signInTo } from './chromium.mjs';
import { confirm, follow, look, press, summary } from './steps.mjs';

async function startRepository() {
  const cwd = await mkdtemp(join(tmpdir(), 'muster-git-'));
  const env = { PATH: process.env.PATH, GIT_PROJECT_ROOT: cwd, GIT_HTTP_EXPORT_ALL: '1' };
  const git = (...args) => promisify(execFile)('git', ['-c', 'user.name=Ann', '-c', 'user.email=ann@example.net', ...args], { cwd, env });
  await git('init', '-b', 'main');
  const server = createServer((request, response) => {
    const [path, query = ''] = request.url.split('?');
    const cgi = { PATH_INFO: path, QUERY_STRING: query, REQUEST_METHOD: request.method, CONTENT_TYPE: request.headers['content-type'] };
    const backend = execFile('git', ['http-backend'], { env: { ...env, ...cgi }, encoding: 'buffer' }, (_, output) => {
      response.writeHead(200, { 'content-type': /Content-Type: (.*)/.exec(output)?.[1] ?? 'text/plain', connection: 'close' }).end(output.subarray(output.indexOf('\r\n\r\n') + 4));
    });
    // The backend may exit without reading.
    request.pipe(backend.stdin.on('error', () => {}));
  }).unref();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return {
    url: `http://127.0.0.1:${server.address().port}/.git`,
    async commit(message, services) {
      await writeFile(join(cwd, 'compose.yaml'), `services:\n${services.map((name) => `  ${name}: {image: "nginx:1.29"}\n`).join('')}`);
      await git('add', '.');
      await git('commit', '-m', message);
    },
    close: () => (server.close(), rm(cwd, { recursive: true })),
  };
}

async function lifecycle(page, server) {
  const repository = await startRepository();
  try {
    await repository.commit('First version', ['web', 'worker']);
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

    await repository.commit('Drop the worker', ['web']);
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

export const sourceCases = [['sources: a repository is deployed, and a commit that removes a service waits for approval', lifecycle, { empty: true, theme: 'dark', width: 360 }]];

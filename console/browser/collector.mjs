// The real Collector that interop/build makes, under `muster supervisor`, and a backend on loopback for it to export to.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { parse, stringify } from 'yaml';
import { BINARY } from '../sandbox/server.mjs';

const run = promisify(execFile);
const COLLECTOR = fileURLToPath(new URL('../../interop/.cache/bin/collector', import.meta.url));

/** Rejects with the Collector's reason if it would not run this configuration. It has no processor that batches. */
export const validate = (text) => run(COLLECTOR, ['validate', '--config', 'env:CONFIG'], { env: { CONFIG: text, OTELCOL_WITHOUT: 'batch,queue_batch' } });

const scratch = () => mkdtemp(join(tmpdir(), 'muster-collector-'));

/** The options of a case that runs a Collector. Such cases take turns, because each serves its own metrics on localhost:8888. */
export const IN_TURN = { empty: true, inTurn: true };

/** Runs the Docker tab's supervisor.yaml, with this machine's paths in place of the container's. */
export async function startCollector(text, token) {
  const settings = parse(text);
  settings.agent.executable = COLLECTOR;
  const directory = await scratch();
  const stop = await supervise(directory, settings, token);
  return { data: join(directory, 'data'), stop: () => stop().then(() => rm(directory, { recursive: true, force: true })) };
}

/**
 * Runs the Linux install command that `commandFor` returns for the URL of a release archive. It installs into a temporary
 * directory, and this process takes the place of systemd: `administer` runs a command there that ends with a restart of the unit.
 */
export async function installCollector(commandFor, token) {
  const cwd = await scratch();
  const script = (name, line) => writeFile(join(cwd, name), `#!/bin/sh\n${line}\n`, { mode: 0o755 });
  await Promise.all([script('otelcol-contrib', `exec '${COLLECTOR}' "$@"`), script('id', 'echo 0')]);
  await run('tar', ['-czf', 'release.tar.gz', '--remove-files', 'otelcol-contrib'], { cwd });
  const command = await commandFor(`file://${cwd}/release.tar.gz`);
  await run('sh', ['-c', `${command.trim()} --root .`], { cwd, env: { PATH: `${cwd}:${process.env.PATH}`, MUSTER_INSTALL_DIR: cwd } });
  const relocated = (text) => text.replaceAll(/\/(etc|var\/lib)\/muster-supervisor/g, `${cwd}$&`);
  const start = async () => supervise(cwd, parse(relocated(await readFile(join(cwd, 'etc/muster-supervisor/supervisor.yaml'), 'utf8'))), token);
  let stop = await start();
  return {
    data: relocated('/var/lib/muster-supervisor/data'),
    async administer(line) {
      await run('sh', ['-c', `systemctl() { :; }; ${relocated(line)}`]);
      await stop();
      stop = await start();
    },
    stop: () => stop().then(() => rm(cwd, { recursive: true, force: true })),
  };
}

async function supervise(directory, settings, token) {
  settings.agent.config_apply_timeout = '1s';
  settings.storage.directory = join(directory, 'storage');
  await writeFile(join(directory, 'supervisor.yaml'), stringify(settings));
  const child = spawn(BINARY, ['supervisor', '--config', join(directory, 'supervisor.yaml'), '--user', String(process.getuid())], { env: { OPAMP_TOKEN: token }, stdio: 'ignore' });
  const closed = once(child, 'close');
  process.on('exit', () => child.kill('SIGKILL'));
  return async () => {
    child.kill();
    await closed;
  };
}

/** A release of the Collector that is signed with a new minisign key. It appends a line to `marker` whenever it runs. */
export async function signedRelease() {
  const cwd = await scratch();
  await writeFile(join(cwd, 'otelcol-contrib'), `#!/bin/sh\necho >> '${cwd}/marker'\nexec '${COLLECTOR}' "$@"\n`, { mode: 0o755 });
  await run('sh', ['-ec', 'tar -czf release.tar.gz otelcol-contrib; minisign -G -W -s key -p key.pub; minisign -S -s key -m release.tar.gz'], { cwd });
  return { directory: cwd, archive: join(cwd, 'release.tar.gz'), marker: join(cwd, 'marker'), key: await readFile(join(cwd, 'key.pub'), 'utf8') };
}

/** Serves an archive at one path of a mirror, behind a redirect as GitHub has. */
export async function startMirror(path, archive) {
  const content = await readFile(archive);
  const server = createServer((request, response) => {
    if (request.url === '/file') response.end(content);
    else response.writeHead(path.test(request.url) ? 302 : 404, { location: '/file' }).end();
  }).unref();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { url: `http://127.0.0.1:${server.address().port}`, close: () => server.close() };
}

/** An OTLP/HTTP endpoint that accepts everything until `refuse` is called, and records the requests, and the bodies of those in JSON. */
export async function startBackend() {
  const [requests, documents] = [[], []];
  let status = 200;
  const server = createServer(async (request, response) => {
    requests.push({ path: request.url, authorization: request.headers.authorization });
    const body = await buffer(request).catch(() => null);
    if (body && request.headers['content-type'] === 'application/json') documents.push(JSON.parse(body));
    response.writeHead(status, { 'content-type': 'application/x-protobuf', connection: 'close' }).end();
  }).unref();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { url: `http://127.0.0.1:${server.address().port}`, requests, documents, refuse: () => (status = 401), close: () => server.close() };
}

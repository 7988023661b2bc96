// The real Collector that interop/build makes, under `muster supervisor`, and a backend on loopback for it to export to.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { parse, stringify } from 'yaml';
import { BINARY } from '../sandbox/server.mjs';

const run = promisify(execFile);
const COLLECTOR = fileURLToPath(new URL('../../interop/.cache/bin/collector', import.meta.url));

/** Rejects with the Collector's reason if it would not run this configuration. */
export const validate = (text) => run(COLLECTOR, ['validate', '--config', 'env:CONFIG'], { env: { CONFIG: text } });

const scratch = () => mkdtemp(join(tmpdir(), 'muster-collector-'));

/** Runs the Docker tab's supervisor.yaml, with this machine's paths in place of the container's. Returns `stop`. */
export async function startCollector(text, token) {
  const settings = parse(text);
  settings.agent.executable = COLLECTOR;
  return supervise(await scratch(), settings, token);
}

/**
 * Runs the Linux install command that `commandFor` returns for the URL of a release archive. It installs into a temporary
 * directory, and this process takes the place of systemd. Returns `stop`.
 */
export async function installCollector(commandFor, token) {
  const cwd = await scratch();
  const script = (name, line) => writeFile(join(cwd, name), `#!/bin/sh\n${line}\n`, { mode: 0o755 });
  await Promise.all([script('otelcol-contrib', `exec '${COLLECTOR}' "$@"`), script('id', 'echo 0'), symlink(BINARY, join(cwd, 'muster'))]);
  await run('tar', ['-czf', 'release.tar.gz', '--remove-files', 'otelcol-contrib'], { cwd });
  const command = await commandFor(`file://${cwd}/release.tar.gz`);
  await run('sh', ['-c', `${command.trim()} --root .`], { cwd, env: { PATH: `${cwd}:${process.env.PATH}`, MUSTER_INSTALL_DIR: cwd } });
  const text = await readFile(join(cwd, 'etc/muster-supervisor/supervisor.yaml'), 'utf8');
  return supervise(cwd, parse(text.replaceAll(/\/(etc|var\/lib)\/muster-supervisor/g, `${cwd}$&`)), token);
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
    await rm(directory, { recursive: true, force: true });
  };
}

/** An OTLP/HTTP endpoint that accepts everything and records the requests. */
export async function startBackend() {
  const requests = [];
  const server = createServer((request, response) => {
    requests.push({ path: request.url, authorization: request.headers.authorization });
    request.resume().on('end', () => response.writeHead(200, { 'content-type': 'application/x-protobuf', connection: 'close' }).end());
  }).unref();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return { url: `http://127.0.0.1:${server.address().port}`, requests, close: () => server.close() };
}

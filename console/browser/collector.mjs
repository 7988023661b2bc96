// The real Collector that interop/build makes, under `muster supervisor`, and a backend on loopback for it to export to.
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { parse, stringify } from 'yaml';
import { BINARY } from '../sandbox/server.mjs';

const COLLECTOR = fileURLToPath(new URL('../../interop/.cache/bin/collector', import.meta.url));

/** Rejects with the Collector's reason if it would not run this configuration. */
export const validate = (text) => promisify(execFile)(COLLECTOR, ['validate', '--config', 'env:CONFIG'], { env: { CONFIG: text } });

/** Runs a supervisor.yaml from the console, with this machine's paths in place of the container's. Returns `stop`. */
export async function startCollector(text, token) {
  const directory = await mkdtemp(join(tmpdir(), 'muster-collector-'));
  const settings = parse(text);
  Object.assign(settings.agent, { executable: COLLECTOR, config_apply_timeout: '1s' });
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

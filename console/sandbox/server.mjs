// Runs `muster server` on loopback ports chosen by the kernel.
import { spawn } from 'node:child_process';
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises';
import { machine } from 'node:os';
import { join, resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

export const BINARY = resolve(process.env.MUSTER_BIN ?? `${process.env.CARGO_TARGET_DIR ?? '../target'}/debug/muster`);
/** The limit for any wait. It only matters when a test fails, so it is generous. */
export const TIMEOUT_MS = Number(process.env.BROWSER_TIMEOUT_MS ?? 60_000);

const running = new Set();
process.on('exit', () => running.forEach((child) => child.kill('SIGKILL')));

/** Polls until `probe` returns a truthy value, and returns it. */
export async function until(what, probe) {
  const deadline = Date.now() + Math.max(TIMEOUT_MS, 60_000);
  for (let pause = 20; Date.now() < deadline; pause = Math.min(pause * 1.5, 250)) {
    const value = await probe();
    if (value) return value;
    await sleep(pause);
  }
  throw new Error(`timed out waiting for ${what}`);
}

/**
 * Has the server of this data directory offer a script that runs the binary as its agent. Otherwise it would hash its own
 * binary for the first join or install command, which takes seconds for a debug build.
 */
export async function offerSmallAgent(data) {
  await mkdir(join(data, 'agents'), { recursive: true, mode: 0o700 });
  await writeFile(join(data, 'agents', `muster-${machine()}`), `#!/bin/sh\nexec '${BINARY}' "$@"\n`);
}

/** Returns the contents of the server's ready file, and `stop`. */
export async function startServer(directory, flags) {
  const readyFile = join(directory, 'ready.json');
  await rm(readyFile, { force: true });
  await offerSmallAgent(join(directory, 'data'));
  const args = ['server', '--data-dir', join(directory, 'data'), '--listen', '127.0.0.1:0', '--opamp-listen', '127.0.0.1:0', '--agent-threads', '1', '--ready-file', readyFile];
  const child = spawn(BINARY, [...args, ...flags], { env: { HOME: directory }, stdio: ['ignore', 'ignore', 'pipe'] });
  let log = '';
  running.add(child);
  child.stderr.on('data', (chunk) => (log = (log + chunk).slice(-4000)));
  child.on('error', (error) => (log = `${error.message}; build the binary or set MUSTER_BIN`));
  const exited = new Promise((done) => child.once('close', () => done(running.delete(child))));
  const ready = await until('the server to start', () => {
    if (!running.has(child)) throw new Error(`muster server exited: ${log}`);
    return readFile(readyFile, 'utf8').then(JSON.parse).catch(() => null);
  });
  async function stop(signal = 'SIGTERM') {
    child.kill(signal);
    await exited;
  }
  return { ...ready, stop };
}

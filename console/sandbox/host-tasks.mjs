// The builds, jobs, backups and restores of a simulated host. A build or a job runs until a test finishes it. A backup
// uploads a few bytes, and a restore or a look at a schema succeeds at once.
import { createHash } from 'node:crypto';
import { until } from './server.mjs';

const readsSchema = ({ kind, command }) => kind === 'exec' && /; (schema|try_login)$/.test(command.trim());

export class HostTasks {
  #running = new Map();
  #send;

  constructor(send) {
    this.#send = send;
  }

  /** `type` is "build" or "job". */
  async start(type, request, server, token) {
    const { id, kind, backup_id } = request;
    this.#running.set(id, { type, size: request.log_offset });
    if (kind === 'backup') {
      const body = Buffer.alloc(300_000, backup_id);
      try {
        await fetch(`${server.console}/api/agent/v1/backups/${backup_id}`, { method: 'PATCH', body, headers: { authorization: `Bearer ${token}`, 'muster-last': 'true' } });
      } catch (error) {
        // A scheduled backup can be uploading when its sandbox closes.
        await this.finish(id, { status: 'failed', error: error.message });
        return;
      }
      await this.finish(id, { digest: `sha256:${createHash('sha256').update(body).digest('hex')}` });
    } else if (kind === 'restore' || readsSchema(request)) await this.finish(id);
  }

  async print(id, text) {
    const task = await this.#task(id);
    this.#send(`${task.type}_log`, { id, offset: task.size, text });
    task.size += Buffer.byteLength(text);
  }

  async finish(id, outcome = {}) {
    const { type, size } = await this.#task(id);
    this.#send(`${type}_result`, { id, log_size: size, status: 'succeeded', ...outcome });
  }

  /** Waits for the request, which may still be on its way. */
  async #task(id) {
    await until(`task ${id} to reach its host`, () => this.#running.has(id));
    return this.#running.get(id);
  }
}

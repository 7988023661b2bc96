// One exec session over the stream WebSocket of a service: JSON control messages, and binary input and output.
import type { Schema } from './openapi';

export interface ExecRequest {
  replica?: number;
  command?: string[];
  user?: string;
  allow_host_access?: boolean;
}

export interface Size {
  cols: number;
  rows: number;
}

export type ExecEvent = Schema['StreamEvent'];

/** Input is split well below the server's limit of 1 MiB per message. */
const MAX_INPUT = 64 * 1024;

export class Exec {
  readonly #socket: WebSocket;
  #phase: 'connecting' | 'open' | 'ended' = 'connecting';

  /** `onevent` gets exactly one final `exit` or `error`, unless the session is closed from this side. */
  constructor(socket: WebSocket, request: ExecRequest & { tty: Size }, onoutput: (bytes: Uint8Array) => void, onevent: (event: ExecEvent) => void) {
    const report = (event: ExecEvent): void => {
      if (this.#phase === 'ended' || !['opened', 'exit', 'error'].includes(event.type)) return;
      this.#phase = event.type === 'opened' ? 'open' : 'ended';
      onevent(event);
    };
    this.#socket = socket;
    socket.binaryType = 'arraybuffer';
    socket.onopen = () => socket.send(JSON.stringify({ type: 'exec', env: { TERM: 'xterm-256color' }, ...request }));
    socket.onmessage = ({ data }) => (typeof data === 'string' ? report(JSON.parse(data)) : onoutput(new Uint8Array(data, 1)));
    socket.onclose = () => report({ type: 'error', status: 0, message: this.#phase === 'open' ? 'the connection was lost' : 'cannot connect; check that you are signed in and that proxies allow WebSockets' });
  }

  write(bytes: Uint8Array<ArrayBuffer>): void {
    for (let at = 0; this.#phase === 'open' && at < bytes.length; at += MAX_INPUT) this.#socket.send(bytes.subarray(at, at + MAX_INPUT));
  }

  resize({ cols, rows }: Size): void {
    if (this.#phase === 'open') this.#socket.send(JSON.stringify({ type: 'resize', cols, rows }));
  }

  /** Hangs up the process. */
  close(): void {
    this.#phase = 'ended';
    this.#socket.close();
  }
}

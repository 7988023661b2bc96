// An exec session against a scripted socket.
import { expect, test, vi } from 'vitest';
import { Exec, type ExecEvent } from './exec';

function session() {
  const socket = { send: vi.fn(), close: vi.fn() } as unknown as WebSocket;
  const [events, output]: [ExecEvent[], number[]] = [[], []];
  const exec = new Exec(socket, { replica: 2, tty: { cols: 80, rows: 24 } }, (bytes) => output.push(...bytes), (event) => events.push(event));
  const receive = (message: object) => socket.onmessage?.({ data: message instanceof ArrayBuffer ? message : JSON.stringify(message) } as MessageEvent);
  socket.onopen?.(new Event('open'));
  return { exec, events, output, receive, sent: () => vi.mocked(socket.send).mock.calls.map(([data]) => data), drop: () => socket.onclose?.({} as CloseEvent) };
}

test('input waits for the process, a large paste is split, and output loses its kind byte', () => {
  const { exec, output, receive, sent } = session();
  exec.write(new Uint8Array(1));
  expect(sent().map((text) => JSON.parse(text as string))).toMatchObject([{ type: 'exec', replica: 2, tty: { cols: 80, rows: 24 } }]);
  receive({ type: 'opened', replica: 'web-2', host: 'h1' });
  exec.write(new Uint8Array(65_537));
  expect(sent().slice(1).map((bytes) => (bytes as Uint8Array).length)).toEqual([65_536, 1]);
  receive(Uint8Array.of(1, 104, 105).buffer);
  expect(output).toEqual([104, 105]);
});

test('a closed socket is an error only if no exit code came first', () => {
  const [exited, lost] = [session(), session()];
  for (const message of [{ type: 'opened' }, { type: 'eof' }, { type: 'exit', code: 3 }]) exited.receive(message);
  lost.receive({ type: 'opened' });
  for (const { drop } of [exited, lost]) drop();
  expect([exited, lost].map(({ events }) => events.map(({ type }) => type))).toEqual([['opened', 'exit'], ['opened', 'error']]);
});

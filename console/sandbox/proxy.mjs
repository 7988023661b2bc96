// A reverse proxy between the browser and the server. It serves dist/ with the server's security headers, so a console
// change needs no Rust build, keeps its address across server restarts, and can break open streams.
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import http from 'node:http';
import https from 'node:https';
import { extname, join } from 'node:path';
import { pipeline } from 'node:stream';
import { fileURLToPath } from 'node:url';

const DIST = process.env.MUSTER_CONSOLE_DIR || fileURLToPath(new URL('../dist', import.meta.url));
const TYPES = { '.html': 'text/html; charset=utf-8', '.js': 'text/javascript', '.css': 'text/css', '.svg': 'image/svg+xml', '.woff2': 'font/woff2' };

/** `upstream` returns the server's current `url`, and its `ca` if it uses TLS, or null while it is down. */
export async function startProxy(upstream) {
  function send(path, options) {
    const { url, ca } = upstream();
    return (ca ? https : http).request(url + path, { ...options, ca, agent: false });
  }
  const [index] = await once(send('/', { method: 'HEAD' }).end(), 'response');
  const security = Object.fromEntries(Object.entries(index.resume().headers).filter(([name]) => /-policy$|^x-.*-options$/.test(name)));
  const open = new Set();

  function forward(request, response) {
    if (!upstream()) return response.writeHead(502).end();
    const outgoing = send(request.url, { method: request.method, headers: request.headers });
    outgoing.on('response', (incoming) => {
      response.writeHead(incoming.statusCode, incoming.headers).flushHeaders();
      pipeline(incoming, response, () => {});
    });
    outgoing.on('error', () => (response.headersSent ? response.destroy() : response.writeHead(502).end()));
    open.add(response);
    response.on('close', () => {
      open.delete(response);
      outgoing.destroy();
    });
    request.pipe(outgoing);
  }

  /** Relays a WebSocket, such as a terminal's. */
  function tunnel(request, socket) {
    socket.on('error', () => {});
    if (!upstream()) return socket.destroy();
    const outgoing = send(request.url, { headers: request.headers }).end();
    outgoing.on('upgrade', ({ headers }, far, head) => {
      const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
      socket.write(`HTTP/1.1 101 Switching Protocols\r\n${lines.join('')}\r\n`);
      socket.write(head);
      pipeline(socket, far, socket, () => {});
    });
    for (const refusal of ['response', 'error']) outgoing.on(refusal, () => socket.destroy());
  }

  async function serve(request, response) {
    const { pathname } = new URL(request.url, 'http://localhost');
    const file = extname(pathname) in TYPES ? pathname : '/index.html';
    const body = await readFile(join(DIST, file)).catch(() => null);
    response.writeHead(body ? 200 : 404, { ...security, 'content-type': TYPES[extname(file)] }).end(body ?? 'Not found; run `npm run build`.');
  }

  const server = http.createServer({ keepAliveTimeout: 0 }, (request, response) => (request.url.startsWith('/api/') ? forward : serve)(request, response));
  server.on('upgrade', tunnel);
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return {
    url: `http://127.0.0.1:${server.address().port}`,
    /** Aborts the open responses whose URL contains `part`. */
    cut: (part) => open.forEach((response) => response.req.url.includes(part) && response.destroy()),
    close: () => server.close().closeAllConnections(),
  };
}

// Sample hosts and projects: a shop with a release history and one failing replica, and a meter on an offline host.
import { GIB } from './host.mjs';

const METER = 'services:\n  reader:\n    image: registry.example:5000/meter/reader:7\n    volumes: [readings:/data]\nvolumes:\n  readings:\n';
const WORKER = `  worker:
    image: registry.example:5000/shop/worker:41
    deploy: {replicas: 2, placement: {constraints: [node.labels.zone == a]}}
`;
const PORT_CONFLICT = {
  state: 'failed', health: 'none', restarts: 6, exit_code: 1, last_error: 'port 8080/tcp is in use by nginx (pid 811)',
  last_log_lines: ['nginx: [emerg] bind() to 0.0.0.0:8080 failed (98: Address already in use)', 'nginx: [emerg] still could not bind()'],
};
const OUTPUT = {
  db: (n) => `LOG:  checkpoint complete: wrote ${42 + n} buffers`,
  worker: (n) => `job ${1000 + n}: done in ${(n * 17) % 90} ms`,
  web: (n) => `10.98.0.2 "GET /item/${n} HTTP/1.1" ${n % 5 === 4 ? 502 : 200} ${(n * 137) % 9000}`,
};

/** The Compose file of the shop; the defaults give what is deployed. */
export const shopFile = ({ tag = '1.29', replicas = 3, environment = '{LOG_LEVEL: info}', worker = true, deadline = null } = {}) => `services:
  web:
    image: nginx:${tag}
    ports: ["8080:80"]
    environment: ${environment}
    deploy: {replicas: ${replicas}}${deadline ? `\n    x-muster: {deadline: ${deadline}}` : ''}
  db:
    image: postgres:18
    volumes: [data:/var/lib/postgresql]
    secrets: [db]
    deploy: {placement: {constraints: [node.labels.zone == a]}}
${worker ? WORKER : ''}volumes:
  data:
secrets:
  db: {external: true}
`;

const finished = (sandbox, { id }) => sandbox.waitFor(`/deployments/${id}`, (deployment) => deployment.finished_at);

export async function deploy(sandbox, project, text, message = '') {
  return finished(sandbox, await sandbox.api('POST', `/projects/${project}/deployments`, { files: [{ name: 'compose.yaml', text }], message }));
}

async function seedShop(sandbox) {
  for (const value of ['first', 'a'.repeat(24)]) await sandbox.api('PUT', '/projects/shop/secrets/db', { content: btoa(value) });
  await deploy(sandbox, 'shop', shopFile({ tag: '1.27', replicas: 1, environment: '{}' }), 'First version');
  await deploy(sandbox, 'shop', shopFile({ tag: '1.28', replicas: 1, environment: '{}' }), 'New minor version');
  await deploy(sandbox, 'shop', shopFile({ replicas: 1 }), 'Faster TLS');
  await deploy(sandbox, 'shop', shopFile({ tag: '1.30-beta', replicas: 1, deadline: '3s' }), 'Try 1.30');
  // Cordoning fixes the placement: web-2 and web-3 run on eu-2, everything else on eu-1.
  await sandbox.api('PATCH', '/hosts/eu-1', { mode: 'cordoned' });
  await sandbox.api('PATCH', '/hosts/eu-2', { mode: 'normal' });
  await finished(sandbox, await sandbox.api('POST', '/services/shop/web/scale', { replicas: 3 }, 'operator'));
  await sandbox.api('PATCH', '/hosts/eu-1', { mode: 'normal' });
}

export async function seedHosts(sandbox) {
  const edge = await sandbox.addHost({ name: 'edge-7', os: 'Ubuntu 24.04.3 LTS', engine: '28.5.2', cpu: 0.05 });
  await deploy(sandbox, 'meter', METER, 'First version');
  edge.log('warn', 'agent', 'no response from the server for 45 s');
  await sandbox.api('PATCH', '/hosts/edge-7', { mode: 'cordoned', labels: { ingress: 'false' } });

  const first = await sandbox.addHost({ name: 'eu-1' });
  const second = await sandbox.addHost({ name: 'eu-2', cpu: 0.87, memoryFree: GIB, diskFree: GIB / 2 });
  await sandbox.api('PATCH', '/hosts/eu-1', { labels: { zone: 'a' }, allowed_paths: ['/srv/data'] });
  await sandbox.api('PATCH', '/hosts/eu-2', { labels: { zone: 'b' }, mode: 'cordoned' }, 'operator');
  await seedShop(sandbox);
  for (let n = 0; n < 10; n += 1) {
    for (const host of [first, second]) for (const spec of host.state.replicas) host.print(spec.replica_id, [OUTPUT[spec.service](n)]);
  }
  const failing = second.state.replicas.toSorted((a, b) => a.number - b.number).at(-1);
  second.update({ faults: { [failing.replica_id]: PORT_CONFLICT } });
  second.log('error', 'replica', `shop/web-${failing.number}: exited with code 1`);
  await sandbox.waitFor('/hosts/eu-2/log', ({ items }) => items.length > 0);

  await sandbox.api('PATCH', '/hosts/edge-7', { mode: 'normal' });
  sandbox.disconnectHost('edge-7');
  await hostsSettled(sandbox);
}

export async function hostsSettled(sandbox) {
  await sandbox.waitFor('/services/shop/web', ({ ready }) => ready === 2);
  await sandbox.waitFor('/hosts/eu-1', (host) => host.in_sync && host.cpu_used !== null);
  await sandbox.waitFor('/hosts/eu-2', ({ problems }) => problems.some((text) => text.includes(PORT_CONFLICT.last_error)));
}

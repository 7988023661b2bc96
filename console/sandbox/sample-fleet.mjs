// Sample configurations and agents: one agent for each configuration state, both transports, and a replacement.
import { ALL_CAPABILITIES, EXTENSION, uidOf } from './agent.mjs';
import { until } from './server.mjs';

export const MARKUP = `'><img src=x onerror="document.title='owned'">\u202egnp.exe`;

const gateway = (limit, extra = '') => `receivers:
  otlp:
    protocols:
      grpc:
        endpoint: 0.0.0.0:4317
processors:
  memory_limiter:
    check_interval: 1s
    limit_mib: ${limit}
  batch:
    send_batch_size: 8192
exporters:
  otlphttp/backend:
    endpoint: https://telemetry.example.net
    headers:
      Authorization: "Bearer \${env:BACKEND_TOKEN}"
${extra}service:
  pipelines:
    traces:
      receivers: [otlp]
      processors: [memory_limiter, batch]
      exporters: [otlphttp/backend]
    metrics:
      receivers: [otlp]
      processors: [memory_limiter, batch]
      exporters: [otlphttp/backend]
`;
const node = (interval) => `receivers:
  hostmetrics:
    collection_interval: ${interval}
    scrapers:
      cpu:
      memory:
exporters:
  otlphttp:
    endpoint: https://gateway.example.net
service:
  pipelines:
    metrics:
      receivers: [hostmetrics]
      exporters: [otlphttp]
`;

/** Name, description and revisions (author, message, files). */
const CONFIGS = [
  ['gateway', 'Collectors at the edge of each site', [
    ['admin', 'First version', [{ name: 'collector.yaml', body: gateway(512) }]],
    ['operator', 'Give the gateway more memory', [{ name: 'collector.yaml', body: gateway(1024) }]],
    ['operator', 'Print errors beside sending', [{ name: 'collector.yaml', body: gateway(1024, '  debug:\n') }]],
  ]],
  ['node', 'One on every machine', [
    ['admin', 'First version', [{ name: 'collector.yaml', body: node('30s') }]],
    ['admin', 'Measure more often', [{ name: 'collector.yaml', body: node('10s') }]],
  ]],
  ['batch', '', [
    ['operator', 'First version', [{ name: '', body: node('60s') }]],
    ['operator', 'Keep the queue on disk', [{ name: '', body: `${node('60s')}extensions:\n  file_storage:\n    directory: /var/lib/otelcol\n` }]],
  ]],
  ['java', 'Sampling of the Java services', [['operator', 'First version', [{ name: 'agent.properties', body: 'otel.traces.sampler=parentbased_always_on\n' }]]]],
];

const ASSIGNMENTS = [
  { config: 'gateway', revision: 3, selector: 'service.name=otelcol-gateway' },
  { config: 'node', revision: 2, selector: 'service.name=otelcol-node' },
  { config: 'batch', revision: 2, selector: 'service.name=otelcol-batch' },
  { config: 'java', revision: 1, selector: 'service.name=billing-java' },
];

const EXTENSION_CONFIG = `extensions:
  opamp:
    server:
      ws:
        endpoint: wss://muster.example.net:4320/v1/opamp
        headers:
          Authorization: Bearer sample-token
`;

const AGENTS = [
  { n: 1, name: 'otelcol-gateway', attributes: { 'service.namespace': 'edge' } },
  { n: 2, name: 'otelcol-node', capabilities: EXTENSION, files: { '': node('10s') }, localConfig: EXTENSION_CONFIG },
  { n: 3, name: 'otelcol-node', healthy: false, attributes: { 'host.id': 'machine-eu-1' }, localConfig: EXTENSION_CONFIG },
  { n: 4, name: 'otelcol-batch', error: 'exit code 1' },
  { n: 5, name: 'billing-java', version: '2.7.1', http: true, stalled: true, capabilities: ['ReportsStatus', 'AcceptsRemoteConfig', 'ReportsEffectiveConfig', 'ReportsRemoteConfig'] },
  { n: 6, name: 'shop-node', version: '1.12.0', http: true, capabilities: ['ReportsStatus', 'AcceptsRemoteConfig', 'ReportsRemoteConfig'] },
  { n: 7, name: 'report-python', version: null, host: null, capabilities: ['ReportsStatus'] },
  { n: 8, name: MARKUP, host: '<b>host</b>', version: '1.0"; DROP TABLE', attributes: { 'service.namespace': '<script>1</script>' }, healthStatus: '<i>fine</i>' },
  { n: 9, name: 'edge-full', capabilities: ALL_CAPABILITIES, customCapabilities: ['net.example.echo', 'net.example.trace'] },
  { n: 11, name: 'otelcol-vm', host: 'host-10.eu.example.net' },
];
const LABELS = { 1: { env: 'prod', region: 'eu' }, 3: { env: 'prod' }, 4: { env: 'staging' }, 9: { env: 'lab' } };

export async function seedFleet(sandbox) {
  for (const [name, description, revisions] of CONFIGS) {
    for (const [index, [author, message, files]] of revisions.entries()) {
      if (index === 0) await sandbox.api('POST', '/configs', { name, description, message, files }, author);
      else await sandbox.api('POST', `/configs/${name}/revisions`, { message, files }, author);
    }
  }
  // Without a rollback they are settled before their agents exist, also for those that will fail.
  for (const assignment of ASSIGNMENTS) await sandbox.api('POST', '/assignments', { ...assignment, batch_percent: 100, strategy: { on_failure: 'pause' } }, 'operator');
  await sandbox.waitFor('/assignments', ({ items }) => items.every(({ state }) => state === 'done'));
  for (const agent of AGENTS) await sandbox.addAgent(agent);
  for (const [n, labels] of Object.entries(LABELS)) await sandbox.api('PUT', `/agents/${uidOf(Number(n))}/labels`, { labels });
  for (const n of [7, 11]) await sandbox.disconnectAgent(n);
  await sandbox.waitFor('/overview', ({ agents }) => agents.disconnected === 2);
  await sandbox.addAgent({ n: 10, name: 'otelcol-vm' });

  await sandbox.api('PUT', `/agents/${uidOf(9)}/config`, { config: 'node', revision: 1 });
  await until('the pinned configuration', () => sandbox.agent(9).state.configStatus);
  sandbox.agent(9).update({ files: { 'collector.yaml': node('5s').replace('gateway.example.net', 'lab.example.net') } });
  await sandbox.api('POST', '/views', { name: 'Unhealthy in production', query: { selector: 'env=prod', health: 'unhealthy' } }, 'operator');
  await sandbox.api('POST', '/api-tokens', { label: 'dashboards', role: 'viewer', expires_in: '90d' });
  await fleetSettled(sandbox);
}

/** The overview lists only failures since the server started, so a copy of the sample reports a new one. */
export async function resumeFleet(sandbox) {
  const agent = sandbox.agent(4);
  agent.update({ configStatus: { ...agent.state.configStatus, errorMessage: 'Agent exited unexpectedly with exit code 1 while applying configuration' } });
  await sandbox.waitFor('/overview', ({ failures }) => failures.some(({ error }) => error.startsWith('Agent exited')));
  await fleetSettled(sandbox);
}

/** Reports are stored asynchronously; this waits until the API shows all of them. */
function fleetSettled(sandbox) {
  return sandbox.waitFor('/overview', ({ agents, config }) =>
    agents.total === 10 && agents.connected === 9 && agents.unhealthy === 1 && config.in_sync === 2 && config.failed === 1 && config.drifted === 1);
}

/** Adds a package and an own telemetry destination, both assigned to edge-full. */
export async function addOffers(sandbox) {
  for (const version of ['0.147.0', '0.149.0']) {
    for (const platform of ['linux/amd64', 'linux/arm64']) await sandbox.api('PUT', `/packages/otelcol/versions/${version}?platform=${platform}`, Buffer.alloc(65_536, version + platform));
  }
  const destination = (signal) => ({ endpoint: `https://otlp.example.net/v1/${signal}`, headers: { 'X-Tenant': 'edge' } });
  await sandbox.api('PUT', '/connections/monitoring', { own_metrics: destination('metrics'), own_logs: destination('logs') });
  for (const config of ['package/otelcol', 'connection/monitoring']) await sandbox.api('POST', '/assignments', { config, revision: 1, selector: 'env=lab', batch_percent: 100 });
}

/** Adds agents labelled tier=worker, numbered from 12. */
export async function addWorkers(sandbox, count, options = () => ({})) {
  const numbers = Array.from({ length: count }, (_, index) => 12 + index);
  const workers = await Promise.all(numbers.map((n) => sandbox.addAgent({ n, name: `worker-${String(n).padStart(4, '0')}`, ...options(n) })));
  await sandbox.api('POST', '/labels', { agents: numbers.map(uidOf), set: { tier: 'worker' }, remove: [] });
  await sandbox.waitFor('/agents?selector=tier%3Dworker,os.type%3Dlinux&state=connected&health=healthy&limit=1', ({ total }) => total === count);
  return workers;
}

/** Changes the state of whichever agent receives the nth offer, since the server chooses the rollout order. */
export function onNthOffer(agents, nth, change) {
  const offered = new Set();
  return new Promise((resolve) => {
    for (const agent of agents) {
      agent.beforeOffer = () => {
        if (offered.has(agent) || offered.add(agent).size !== nth) return;
        Object.assign(agent.state, change);
        resolve(agent);
      };
    }
  });
}

// Everyday tasks, done as a newcomer would: from the overview, by visible labels only.
import assert from 'node:assert/strict';
import { ALL_CAPABILITIES, OUTPUT } from '../sandbox/agent.mjs';
import { onNthOffer } from '../sandbox/sample-fleet.mjs';
import { deploy } from '../sandbox/sample-hosts.mjs';
import { signInTo } from './chromium.mjs';
import { IN_TURN, installCollector, startBackend, startCollector, validate } from './collector.mjs';
import { fillCharts, fillRates } from './screens.mjs';
import { choose, confirm, downloaded, follow, FULL, isPlainText, look, OFFLINE_SOON, open, press, rejected, rowOf, summary, unfold, write } from './steps.mjs';

const sidebar = (page, name) => follow(page.getByRole('navigation', { name: 'Pages', exact: true }), name);
const panel = (page, name) => page.getByRole('region', { name, exact: true });
const editorText = (page) => page.getByRole('textbox', { name: 'File contents' }).innerText();

/** `connect` starts a Collector with the token. It returns its data directory, or what makes it report throughput. */
async function firstCollector(page, server, endpoint, connect) {
  await signInTo(page, server, '/');
  await press(page, 'Connect a Collector');
  await press(page, 'Create token');
  const command = await panel(page, 'install command').getByText('OPAMP_TOKEN=').innerText();
  assert.match(command, server.server.ca ? /--server '?wss:/ : /--server '?ws:/);
  const token = /OPAMP_TOKEN=(\S+)/.exec(command)[1];
  const { data, report } = await connect(token);
  await page.getByRole('heading', { name: 'Connect (done)' }).waitFor();
  await page.getByText(token).waitFor();

  await follow(page, 'Choose a starter');
  await page.getByRole('button', { name: /^Host metrics/ }).click();
  await page.getByLabel('Endpoint').fill(endpoint);
  if (data) await page.getByLabel('Queue directory').fill(`${data}/queue`);
  await press(page, 'Add secret');
  await page.getByLabel('Secret name').fill('BACKEND_KEY');
  await page.getByLabel('Value').fill('opensesame');
  await confirm(page, 'Save secret');
  await look(page, 'a starter with its destination');
  await press(page, 'Use this starter');
  await page.getByText('No problems found.').waitFor();
  await panel(page, 'Pipelines').getByText('memory_limiter').waitFor();
  await press(page, 'Save as revision 1');
  await press(page, 'Assign to 1 agent');
  await follow(page, 'Continue the Collector setup');

  await report?.();
  await page.getByText('Data is flowing.').waitFor();
  await page.getByText(/[1-9][\d.K]* points\/s/).nth(1).waitFor();
  await look(page, 'the finished checklist');
  await press(page, 'Finish');
  await page.getByText('Nothing needs attention.').waitFor();
}

async function withSimulatedCollector(page, server) {
  await firstCollector(page, server, 'https://otlp.example.net', async (token) => {
    await server.addAgent({ n: 1, name: 'otelcol-contrib', token, capabilities: ALL_CAPABILITIES });
    const report = async () => {
      await page.getByText("Waiting for the Collector's metrics.").waitFor();
      await fillRates(page);
    };
    return { report };
  });
  assert.match(server.agent(1).state.files['collector.yaml'], /Authorization: "Bearer opensesame"/);
  assert.match(server.agent(1).state.connectionSettings.ownMetrics.destinationEndpoint, /\/v1\/opamp\/metrics$/);
}

export const onLinux = (page, token) => installCollector(async (archive) => {
  await page.getByLabel('Also install the Collector').check();
  await page.getByLabel('Release on GitHub').fill(archive);
  return panel(page, 'install command').getByText(archive).innerText();
}, token);

async function asInDocker(page, token) {
  await page.getByRole('tab', { name: 'Docker' }).click();
  return startCollector(await panel(page, 'supervisor.yaml').innerText(), token);
}

async function runRealCollector(start, page, server) {
  const backend = await startBackend();
  let collector;
  try {
    await firstCollector(page, server, backend.url, async (token) => (collector = await start(page, token)));
    assert.deepEqual(backend.requests[0], { path: '/v1/metrics', authorization: 'Bearer opensesame' });

    await sidebar(page, 'Agents');
    await page.getByRole('link', { name: /^otelcol|^collector/ }).click();
    await press(page, 'Show recent output');
    await panel(page, 'Output').getByText('Everything is ready').waitFor();

    await sidebar(page, 'Configurations');
    await follow(page, 'host-metrics');
    await press(page, 'Edit');
    await press(page, 'Validate on an agent');
    await page.getByText('accepts this configuration.').waitFor();
    await write(page, 'exporters:\n  debug:\n    intervall: 1s\nreceivers:\n  nop:\nservice:\n  pipelines:\n    metrics: {receivers: [nop], exporters: [debug]}\n');
    await press(page, 'Validate on an agent');
    await page.getByRole('list', { name: 'Problems' }).getByText('collector.yaml:3:5 the agent does not know the key "intervall"').waitFor();

    const { points } = await server.waitFor('/throughput', (history) => history.points.some(({ metrics }) => metrics > 0));
    await Promise.all([collector.stop(), page.goto('about:blank')]);
    await server.restart();
    assert.deepEqual((await server.waitFor('/throughput', (history) => history.points.length > 0)).points.slice(0, points.length), points);
    await page.goto(server.url);
    await panel(page, 'Fleet throughput').getByRole('img', { name: /^Metric points\/s over time, peak [\d.]*[1-9]/ }).waitFor();
    await look(page, 'the fleet throughput');
  } finally {
    await collector?.stop();
    backend.close();
  }
}

const withRealCollector = (start) => (page, server) => runRealCollector(start, page, server);

async function startersAreValid(page, server) {
  await page.setViewportSize({ width: 1440, height: 2000 });
  await signInTo(page, server, '/new-config');
  const destinations = ['OTLP over HTTP', 'OTLP over gRPC', "The Collector's log, to try it out", 'Dynatrace', 'Grafana Cloud', 'New Relic'];
  await server.api('PUT', '/config-secrets/KEY', { content: btoa('opensesame') });
  await page.reload();
  // The test Collector is built without the Prometheus receiver and the Datadog exporter.
  for (const [at, name] of ['Host metrics', 'Log files', 'OTLP gateway', 'Trace sampling', 'Span metrics', 'Scrub attributes'].entries()) {
    await page.getByRole('button', { name: new RegExp(`^${name}`) }).click();
    await page.getByLabel('Destination').selectOption(destinations[at]);
    if (at !== 2) await page.getByLabel('Endpoint').fill('https://localhost:4317');
    if (at > 2) await page.getByLabel('API key').selectOption('KEY');
    await press(page, 'Use this starter');
    await page.getByText('No problems found.').waitFor();
    await validate((await editorText(page)).replace('${secret:KEY}', 'opensesame').replace('${attr:host.name}', 'web-1'));
    await page.getByRole('textbox', { name: 'File contents' }).press('ControlOrMeta+a');
    await page.keyboard.press('Delete');
  }
}

async function typos(page, server) {
  await signInTo(page, server, '/configs');
  await press(page, 'New configuration');
  await write(page, 'receivers:\n  hostmetric:\nexporters:\n  otlphttp:\n    endpiont: x\nservice:\n  pipelines:\n    metrics: {receivers: [hostmetric], exporters: [otlphttp]}\nprocessors:\n  ');
  const problems = page.getByRole('list', { name: 'Problems' });
  await problems.getByText('no sampled Collector has the receiver "hostmetric"; did you mean "hostmetrics"?').waitFor();
  await problems.getByText('"endpiont" may be a typo; did you mean "endpoint"?').waitFor();
  await page.getByText('Not checked: settings and their values.').waitFor();
  await page.keyboard.type('mem');
  await page.getByRole('option', { name: 'memory_limiter' }).click();
  assert.match(await editorText(page), /processors:\n {2}memory_limiter: /);
}

async function certificate(page, server) {
  await signInTo(page, server, '/');
  await press(page, 'Connect a Collector');
  const file = await downloaded(page, () => follow(page, 'Download CA certificate'));
  assert.equal(file.trim(), server.server.ca.toString().trim());
  await page.getByLabel('Also install the Collector').check();
  await panel(page, 'install command').getByText(/--server '?wss:.* --collector=0\./).waitFor();
  await press(page, 'Hide checklist');
  await page.reload();
  await page.getByRole('button', { name: 'Connect a Collector' }).waitFor();
}

async function allIsWell(page, server) {
  await server.api('POST', '/domains', { name: 'shop.example.net', project: 'shop', service: 'web', https: false });
  await fillCharts(page);
  await signInTo(page, server, '/');
  await panel(page, 'Fleet throughput').getByRole('img', { name: 'Spans/s over time' }).waitFor();
  await panel(page, 'Ingress traffic').getByRole('img', { name: 'Requests/s over time' }).waitFor();
  const list = panel(page, 'Needs attention');
  await list.getByRole('button', { name: /^Show all/ }).click();
  for (const name of [/^On host eu-2, only 0.5 GiB/, 'Host edge-7 is offline.', /^otelcol-batch on .* could not apply its configuration/]) await list.getByRole('link', { name }).waitFor();
  await list.getByRole('link', { name: /^Service shop\/web has \d of \d replicas working/ }).waitFor();
  onNthOffer(server.workers, 1, { error: 'cannot bind' });
  await server.api('POST', '/assignments', { config: 'node', revision: 2, selector: 'tier=worker', batch_percent: 50, strategy: { soak_seconds: 0, on_failure: 'rollback' } });
  await follow(list, /^The rollout of node revision 2 was rolled back/);
  await page.getByRole('heading', { name: 'Rollout of node revision 2' }).waitFor();
  await page.getByText("This was the rollout's first revision.").waitFor();
  await page.getByRole('link', { name: 'Fix the configuration' }).waitFor();
  assert.equal(await page.getByRole('button', { name: /^Roll back/ }).count(), 0);
}

async function unhealthyAgent(page, server) {
  const agent = await server.addAgent({ n: 1, name: 'otelcol', customCapabilities: [OUTPUT], output: 'info Everything is ready.\nerror Exporting failed. Dropping data.\n' });
  await signInTo(page, server, '/');
  agent.update({ healthy: false });
  await follow(panel(page, 'Needs attention'), /^otelcol on .* is unhealthy/);
  await panel(page, 'Health').getByText('export failed: 429').first().waitFor();
  const changes = page.getByRole('list', { name: 'Health history' });
  await changes.getByText('became unhealthy').waitFor();
  await press(page, 'Show recent output');
  await panel(page, 'Output').getByText('Exporting failed. Dropping data.').waitFor();
  agent.update({ healthy: true });
  await changes.getByText('recovered').waitFor();
  await look(page, 'health history and output');
}

const SHOP = 'services:\n  web:\n    image: nginx:1.29\n    environment: {LOG_LEVEL: "${LOG_LEVEL}"}\n  db:\n    image: postgres:${PG}\n';

async function oneVariable(page, server) {
  const host = await server.addHost({ name: 'eu-1' });
  await server.api('POST', '/projects/shop/deployments', { files: [{ name: 'compose.yaml', text: SHOP }], variables: { LOG_LEVEL: 'info', PG: '18' } });
  await server.waitFor('/deployments/1', ({ state }) => state === 'done');
  const plan = page.getByRole('list', { name: 'Plan' });
  await signInTo(page, server, '/');
  await sidebar(page, 'Projects');
  await follow(page, 'Project shop');
  await press(page, 'Edit variables');
  const variables = page.getByRole('textbox', { name: 'Variables' });
  assert.equal(await variables.inputValue(), 'LOG_LEVEL=info\nPG=18\n');
  await variables.fill('LOG_LEVEL=debug\nPG=18\n');
  await plan.getByText('LOG_LEVEL').waitFor();
  assert.match(await plan.innerText(), /^~\s*web changed[^\n]*\n[^\n]*LOG_LEVEL[^\n]*$/);
  await look(page, 'the plan of one variable');
  await press(page, 'Deploy 1 service to 1 host');
  await summary(page, 'Deployment 2 of shop is done: 1 service changed.');
  assert.match(JSON.stringify(host.state.replicas.find(({ service }) => service === 'web')), /LOG_LEVEL\W+debug/);

  await follow(panel(page, 'Details'), 'shop');
  await press(page, 'Edit files');
  await summary(page, 'Project shop is up to date');
  assert.match(await editorText(page), /image: postgres:\$\{PG\}/);
  await write(page, SHOP.replace('1.29', '1.30'));
  await plan.getByText('image nginx:1.29 → nginx:1.30').waitFor();
  await plan.getByRole('listitem').filter({ hasText: /db unchanged/ }).waitFor();
  await page.reload();
  await press(page, 'Discard draft');
  await summary(page, 'Project shop is up to date');
}

async function stopAndStart(page, server) {
  await server.addHost({ name: 'eu-1' });
  await deploy(server, 'shop', 'services:\n  web:\n    image: nginx:1.29\n    deploy: {replicas: 2}\n');
  await signInTo(page, server, '/services/shop/web');
  for (const [at, [verb, state]] of [['Restart', 'healthy'], ['Stop', 'stopped'], ['Start', 'healthy']].entries()) {
    await choose(page, verb);
    await press(page, `${verb} 1 service`);
    await summary(page, `Deployment ${at + 2} of shop is done`);
    await server.waitFor('/services/shop/web', (service) => service.state === state);
    await follow(page, 'web');
  }
  await summary(page, 'shop/web is running with 2 replicas.');
}

async function lastNight(page, server) {
  await signInTo(page, server, '/');
  await sidebar(page, 'Activity');
  await page.getByLabel('Time').selectOption('Last 24 hours');
  await page.getByLabel('Search').fill('shop');
  await page.getByText('operator scaled service shop/web: “scale web to 3”.').waitFor();
  await page.getByText('muster rolled back deployment 5 of shop: web: it is unhealthy').waitFor();
  await page.getByLabel('Search').fill('');
  await page.getByText('admin pinned agent edge-full on host-09.eu.example.net: node revision 1.').waitFor();
  assert.doesNotMatch(await page.getByRole('main').innerText(), /\{"|[0-9a-f]{12}/);
  await page.getByLabel('Search').fill('pinned host-09');
  await page.getByText('1 event that matches.').waitFor();
  const file = await downloaded(page, () => follow(page, 'Export NDJSON'));
  assert.equal(JSON.parse(file).action, 'agent.pin');
  await page.getByLabel('Search').fill('gateway memory');
  await page.getByText('2 events that match.').waitFor();
  await follow(page.getByRole('listitem').filter({ hasText: 'revision 2, “Give the gateway more memory”' }), 'View diff');
  await page.getByText('limit_mib: 512 → 1024').waitFor();
}

async function palette(page, server) {
  await signInTo(page, server, '/');
  for (const [typed, heading] of [['eu-2', 'eu-2'], ['shop/w', 'shop/web'], ['billing', 'billing-java'], ['new conf', 'New configuration'], ['volumes', 'Backups']]) {
    await page.keyboard.press('Control+k');
    await page.getByRole('combobox', { name: 'Name' }).fill(typed);
    if (typed === 'eu-2') await page.getByRole('option', { name: /Host$/ }).waitFor().then(() => look(page, 'the palette'));
    await page.keyboard.press('Enter');
    await page.getByRole('heading', { level: 1, name: heading }).waitFor();
  }
}

async function project(page, server) {
  await signInTo(page, server, '/services');
  await follow(page, 'Project shop');
  await panel(page, 'Map').getByRole('listitem').filter({ hasText: /degraded\s+web\s+2 of 3 ready/ }).waitFor();
  await panel(page, 'Map').getByRole('link', { name: 'eu-2' }).waitFor();
  await follow(page.getByRole('navigation', { name: 'Project pages' }), 'Backups');
  await page.getByRole('cell', { name: /^shop\/data/ }).waitFor();
  assert.equal(await page.getByText('meter/readings').count(), 0);
}

async function administration(page, server) {
  await signInTo(page, server, '/configs');
  await follow(page, 'Secrets');
  await press(page, 'Add secret');
  await page.getByLabel('Secret name').fill('not a name');
  await page.getByLabel('Value').fill('first');
  await rejected(page, 400, () => press(page, 'Save secret'));
  await page.getByLabel('Secret name').fill('KEY');
  await confirm(page, 'Save secret');
  await server.api('POST', '/configs', { name: 'web', files: [{ name: 'a.yaml', body: 'key: ${secret:KEY}\n' }] });
  await page.getByRole('cell', { name: 'web', exact: true }).waitFor();
  await press(page, 'Replace KEY');
  await page.getByLabel('Roll it out in stages').uncheck();
  await page.getByText('All agents that run web receive the new value at once').waitFor();
  await page.getByLabel('Value').fill('second');
  await confirm(page, 'Replace value');
  await page.getByText('version 2').waitFor();
  await look(page, 'a secret');
  await server.api('DELETE', '/configs/web');
  await press(page, 'Remove KEY');
  await page.getByLabel('Type KEY to confirm').fill('KEY');
  await confirm(page, 'Remove secret');
  await page.getByText('No secrets yet').waitFor();

  await sidebar(page, 'Projects');
  await follow(page, 'Domains');
  await press(await unfold(page, 'Ingress settings'), 'Edit ingress settings');
  await page.getByLabel('Trusted proxies').fill('192.0.2.0/24');
  await page.getByLabel('HTTP port').fill('8080');
  await look(page, 'the ingress settings');
  await confirm(page, 'Save for all ingress hosts');
  await panel(page, 'Ingress settings').getByText('HTTP 8080, HTTPS 443').waitFor();
  await panel(page, 'Ingress settings').getByText('192.0.2.0/24').waitFor();

  await sidebar(page, 'Settings');
  await follow(page, 'Server');
  await page.getByText('1 live server on SQLite').waitFor();
  await page.getByRole('cell', { name: 'leader' }).waitFor();
}

async function housekeeping(page, server) {
  await signInTo(page, server, '/connect');
  await page.getByText('Token options').click();
  await page.getByLabel('Expires in').fill('');
  await page.getByLabel('Forget disconnected agents').fill('90');
  await page.getByLabel('Agent labels').fill('team=shop');
  await look(page, 'the token options');
  await press(page, 'Create token');
  const token = (await server.waitFor('/tokens', ({ items }) => items.length === 2)).items.find(({ label }) => label === 'my-agents');
  assert.deepEqual([token.expires_at, token.agent_expiry_seconds, token.agent_labels], [null, 5400, { team: 'shop' }]);

  for (const n of [1, 2]) await server.addAgent({ n, name: 'otelcol' });
  await server.disconnectAgent(1);
  await server.waitFor('/agents?state=disconnected', ({ total }) => total === 1);
  await sidebar(page, 'Agents');
  for (const n of [1, 2]) await rowOf(page, n).getByRole('checkbox').check();
  await press(page, 'Forget disconnected');
  await page.getByText('This deletes 1 agent, with labels and pins, and keeps 1 connected agent.').waitFor();
  await page.getByLabel('Type forget to confirm').fill('forget');
  await confirm(page, 'Forget');
  await page.getByText('Forgot 1 agent.').waitFor();
  assert.deepEqual((await server.api('GET', '/agents')).items.map(({ state }) => state), ['connected']);

  await open(page, '/backups');
  await press(page, 'Scan server');
  await confirm(page, 'Scan target');
  await page.getByText('Scanned server: nothing new to verify.').waitFor();

  await open(page, '/images');
  await press(page, 'Prune unused images');
  await page.getByLabel('Keep anything newer').fill('2');
  await page.getByLabel('Releases to keep').fill('3');
  const [request] = await Promise.all([page.waitForRequest((one) => one.postDataJSON()?.dry_run === false), confirm(page, 'Prune')]);
  assert.deepEqual(request.postDataJSON(), { dry_run: false, older_than_seconds: 7200, keep_releases: 3 });
}

async function digests(page, server) {
  await server.addHost({ name: 'eu-1' });
  for (const digit of 'ab') await deploy(server, 'shop', `services:\n  web:\n    image: nginx@sha256:${digit.repeat(64)}\n`);
  await signInTo(page, server, '/services');
  await page.getByText('nginx@bbbbbbb').waitFor();
  await isPlainText(page, 'the services');
  await follow(page, 'web');
  await page.getByText('image nginx@aaaaaaa → nginx@bbbbbbb').waitFor();
  await isPlainText(page, 'the service');
  await page.getByRole('group').getByText('nginx@bbbbbbb').click();
  await page.getByText(`nginx@sha256:${'b'.repeat(64)}`).waitFor();
}

export const taskCases = [
  ['task: a real Collector is installed and configured, its data flows, and the chart survives a restart', withRealCollector(onLinux), { ...IN_TURN, tls: true }],
  ...(FULL ? [
    ["task: a real Collector runs with the Docker tab's settings", withRealCollector(asInDocker), IN_TURN],
    ['task: a real Collector accepts the starters', startersAreValid, { empty: true }],
    ['task: the checklist leads from a token to throughput without YAML', withSimulatedCollector, { empty: true }],
  ] : []),
  ['task: the CA certificate is downloaded, and the checklist stays hidden', certificate, { empty: true, tls: true }],
  ['task: the editor completes components and points out typos', typos],
  ['task: the overview lists what needs attention, including a first rollout that was rolled back', allIsWell, { workers: 4, flags: OFFLINE_SOON }],
  ['task: an unhealthy agent shows why, since when, and its output', unhealthyAgent, { empty: true }],
  ['task: one variable is changed in four clicks, and Edit files opens the stored file', oneVariable, { empty: true }],
  ['task: a service is restarted, stopped and started', stopAndStart, { empty: true }],
  ['task: the activity is searched, and leads to a diff', lastNight],
  ['task: Ctrl-K finds a host, a service, an agent, an action and a page', palette],
  ["task: a project has a map, and its tabs show only what is the project's", project],
  ['task: secrets, ingress settings and the cluster are in the console', administration, { empty: true, refusals: [400] }],
  ['task: token options, forgetting agents, scanning a target and pruning need no CLI', housekeeping, { empty: true, refusals: [404] }],
  ["task: an image's digest is short until it is unfolded", digests, { empty: true }],
];

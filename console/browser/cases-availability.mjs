// Drain, failover, fencing, placement and usage charts.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { deploy } from '../sandbox/sample-hosts.mjs';
import { until } from '../sandbox/server.mjs';
import { signInTo } from './chromium.mjs';
import { confirm, look, open, press } from './steps.mjs';

const APP = 'services:\n  web:\n    image: nginx:1.29\n  db:\n    image: postgres:18\n    volumes: [data:/data]\nvolumes:\n  data:\n';
const runs = (host, services) => until(`${host.state.name} to run ${services}`, () => host.state.replicas.map(({ service }) => service).sort().join() === services);

/** Two hosts, with the whole app on the first. */
async function twoHosts(page, server) {
  const first = await server.addHost({ name: 'eu-1' });
  await deploy(server, 'app', APP);
  const second = await server.addHost({ name: 'eu-2' });
  await signInTo(page, server, '/hosts/eu-1');
  return [first, second];
}

async function drain(page, server) {
  const [first, second] = await twoHosts(page, server);
  await press(page, 'Drain');
  const rows = page.getByRole('dialog').locator('tbody tr');
  assert.match(await rows.first().innerText(), /^app\/db-1\s+cannot move/);
  assert.match(await rows.last().innerText(), /^app\/web-1\s+moves without downtime/);
  await confirm(page, 'Drain host');
  await page.getByText('Drain complete.').waitFor();
  await Promise.all([runs(first, 'db'), runs(second, 'web')]);
  await look(page, 'a drained host');

  await open(page, '/services/app/web');
  const { replicas, refusals } = await server.api('GET', '/services/app/web/placement');
  const placement = page.getByRole('region', { name: 'Placement' });
  await placement.locator('li', { hasText: 'on eu-2' }).getByText(replicas.find(({ host }) => host === 'eu-2').reason).waitFor();
  await placement.getByText('Ineligible hosts').click();
  await placement.locator('details').getByText(refusals['eu-1']).waitFor();
  await open(page, '/hosts/eu-1');
  await press(page, 'Stop remaining replicas');
  await confirm(page, 'Stop replicas');
  await page.getByText('cannot move (not running)').waitFor();
  await press(page, 'Undrain');
  await confirm(page, 'Undrain host');
  assert.equal((await server.api('GET', '/hosts/eu-1')).mode, 'normal');
}

async function failover(page, server) {
  const [, second] = await twoHosts(page, server);
  server.disconnectHost('eu-1');
  const shown = await page.getByRole('timer').innerText();
  assert.match(shown, /^\d\d:\d\d$/);
  await page.getByRole('timer').filter({ hasNotText: shown }).waitFor();
  await press(page, 'Fail over now');
  await confirm(page, 'Fail over');
  await runs(second, 'web');
  await page.getByText('1 stranded replica').waitFor();
  await press(page, 'Recover from backups');
  await page.getByText('app/db stays stranded').waitFor();
  await page.getByLabel('on new empty volumes').check();
  await page.getByText('starts empty; its data stays on eu-1').waitFor();
  await press(page, 'Close');
  await press(page, 'Fence host');
  await page.getByLabel('on new empty volumes').check();
  await page.getByLabel('Type eu-1 to confirm').fill('eu-1');
  await look(page, 'the fence dialog');
  await confirm(page, 'Fence');
  await runs(second, 'db,web');
  await open(page, '/');
  await page.getByRole('link', { name: 'Services in desired state 2 of 2' }).waitFor();
  await page.getByRole('region', { name: 'Cluster capacity' }).getByText('9.0 GiB of 16.0 GiB free').waitFor();
}

async function charts(page, server) {
  await server.addHost({ name: 'eu-1' });
  await deploy(server, 'app', APP);
  await server.waitFor('/services/app/web/usage', ({ points }) => points.length > 0);
  const [total] = (await server.api('GET', '/usage')).points;
  assert.equal(total.memory_bytes, 7 * 2 ** 30);
  await server.restart();
  assert.equal((await server.waitFor('/usage', ({ points }) => points.length > 0)).points[0].at, total.at);
  await signInTo(page, server, '/hosts/eu-1');
  await page.getByRole('img', { name: 'Memory over time, peak 7.0 GiB' }).locator('canvas').waitFor();
  await open(page, '/services/app/web');
  await page.getByRole('img', { name: /^Memory over time, peak 64(\.0)? MiB/ }).locator('.u-over').hover();
  await page.locator('figcaption', { hasText: 'CPU cores' }).getByText(/^at \d\d:\d\d$/).waitFor();
}

/** Stores samples as a server does when it stops. A test cannot wait a day for real ones. */
function storeSamples(server, series) {
  const insert = `import sqlite3, sys
with sqlite3.connect(sys.argv[1], timeout=60) as db: db.execute("INSERT INTO chart_batch VALUES ('usage', ?, ?)", sys.argv[2:])`;
  execFileSync('python3', ['-c', insert, server.databaseFile, String(Date.now() - 1_200_000), JSON.stringify(series)]);
}

async function lastNight(page, server) {
  const host = await server.addHost({ name: 'eu-1' });
  await deploy(server, 'app', APP);
  const { replica_id, service_id } = host.state.replicas.find(({ service }) => service === 'web');
  const killedAt = Math.floor(Date.now() / 1000) - 18 * 3600;
  const line = (seconds, text) => ({ ts_us: (killedAt + seconds) * 1e6, replica_id, stream: 'out', text, partial: false });
  host.state.lines.push(line(-40, 'exporting all orders'), line(-1, 'ERROR heap exhausted'), line(5, 'listening again'));
  host.print(replica_id, Array.from({ length: 1200 }, (_, number) => `GET /today/${number}`));
  host.update({ faults: { [replica_id]: { restarts: 1, oom_kills: [new Date(killedAt * 1000).toISOString()] } } });
  await server.waitFor(`/services/app/web/usage?since=${new Date(0).toISOString()}`, ({ marks }) => marks.some(({ kind }) => kind === 'oom_kill'));
  storeSamples(server, { [service_id]: Array.from({ length: 128 }, (_, step) => [killedAt - (127 - step) * 30, [0.5, (step + 1) * 4 * 2 ** 20, 0, 0]]) });
  await server.restart();
  await server.waitFor(`/services/app/web/usage?since=${new Date(0).toISOString()}`, ({ points }) => points[0]?.at < killedAt);

  const memory = page.getByRole('img', { name: /^Memory over time, peak 512(\.0)? MiB/ });
  const log = page.getByRole('log');
  await signInTo(page, server, '/services/app/web');
  await page.getByLabel('Time range').selectOption('24 hours');
  await memory.getByTitle(/^1 out-of-memory kill of app\/web/).waitFor();
  await page.locator('summary', { hasText: '1 out-of-memory kill' }).click();
  await look(page, 'a chart with marks');
  await page.getByRole('listitem').filter({ hasText: 'out-of-memory kill of' }).getByRole('link', { name: 'Logs before it' }).click();
  await log.getByText('ERROR heap exhausted').waitFor();
  assert.deepEqual(await log.locator('.text').allTextContents(), ['exporting all orders', 'ERROR heap exhausted']);
  await look(page, 'the logs of a time range');

  await press(page, 'Clear range');
  await log.getByText('GET /today/1199').waitFor();
  await page.getByLabel('Filter logs').fill('error');
  await log.locator('mark', { hasText: 'ERROR' }).waitFor();

  await open(page, '/services/app/web');
  await page.getByLabel('Time range').selectOption('24 hours');
  const plot = memory.locator('.u-over');
  await plot.hover();
  const { width } = await plot.boundingBox();
  await plot.dragTo(plot, { sourcePosition: { x: width * 0.1, y: 50 }, targetPosition: { x: width * 0.4, y: 50 } });
  await page.getByRole('button', { name: 'Zoom out' }).waitFor();
  await page.getByRole('link', { name: 'Logs of app/web in this range' }).click();
  await log.getByText('listening again').waitFor();
  assert.equal(await log.locator('.text').count(), 3);
}

export const availabilityCases = [
  ['availability: after a restart, a chart shows the memory kill of last night and leads to the lines before it', lastNight, { empty: true }],
  ['availability: charts show what a host reports about itself and its replicas, also after a restart', charts, { empty: true }],
  ['availability: a drain lists what cannot move first and moves the rest', drain, { empty: true }],
  ['availability: a lost host counts down, fails over and is fenced', failover, { empty: true, refusals: [409], flags: ['--host-offline-after', '10s', '--failover-after', '30m'] }],
];

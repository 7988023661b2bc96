// Samples, edits from a record, previews and upgrades, with the real Collector and no YAML typed.
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { createServer } from 'node:net';
import { until } from '../sandbox/server.mjs';
import { onLinux } from './cases-tasks.mjs';
import { signInTo } from './chromium.mjs';
import { IN_TURN, signedRelease, startBackend, startMirror } from './collector.mjs';
import { confirm, downloaded, follow, FULL, look, open, pauseWithoutSoak, press, rejected, summary } from './steps.mjs';

const configOf = (port, backend) => `# Logs of the shop
receivers:
  otlp: {protocols: {http: {endpoint: '127.0.0.1:${port}'}}}
exporters:
  otlp_http: {endpoint: '${backend}', encoding: json, compression: none} # the backend
service:
  pipelines:
    logs:
      receivers: [otlp]
      exporters: [otlp_http]
`;

/** Of every 20 records, 19 are health checks. */
function logs(round, count) {
  const logRecords = Array.from({ length: count }, (_, at) => {
    const [n, kind] = [round * 1000 + at, at % 20 > 0 ? 0 : 1 + ((at / 20) % 3)];
    const body = [`GET /healthz 200 ${n}ms`, `<b>order</b> ${n} by user${n}@example.com`, `{"event":"refund","to":"user${n}@example.com"}`, `cache miss ${n}`][kind];
    const attributes = [{ key: 'session', value: { intValue: String(n) } }];
    return { timeUnixNano: `${1_700_000_000_000 + n}000000`, severityText: kind === 2 ? 'ERROR' : 'INFO', body: { stringValue: body }, attributes };
  });
  return JSON.stringify({ resourceLogs: [{ resource: { attributes: [{ key: 'service.name', value: { stringValue: 'shop' } }] }, scopeLogs: [{ logRecords }] }] });
}

async function freePort() {
  const listener = createServer();
  await once(listener.listen(0, '127.0.0.1'), 'listening');
  const { port } = listener.address();
  await once(listener.close(), 'close');
  return port;
}

/** Installs a Collector with the console's command, gives it a logs pipeline, and opens its page. */
const withCollector = (body, { upgrades = true } = {}) => async (page, server) => {
  const [backend, port] = await Promise.all([startBackend(), freePort()]);
  const send = (json) => fetch(`http://127.0.0.1:${port}/v1/logs`, { method: 'POST', headers: { 'content-type': 'application/json', connection: 'close' }, body: json }).then(({ ok }) => ok, () => false);
  await signInTo(page, server, '/');
  await press(page, 'Connect a Collector');
  await press(page, 'Create token');
  const [, token] = /OPAMP_TOKEN=(\S+)/.exec(await page.getByText('OPAMP_TOKEN=').innerText());
  await page.getByLabel('Allow signed upgrades').setChecked(upgrades);
  const collector = await onLinux(page, token);
  try {
    await server.api('POST', '/configs', { name: 'shop', message: 'First', files: [{ name: 'collector.yaml', body: configOf(port, backend.url) }] });
    await server.api('POST', '/assignments', { config: 'shop', selector: '', batch_percent: 100, strategy: { on_failure: 'pause' } });
    const { items: [agent] } = await server.waitFor('/agents', ({ items }) => items[0]?.config.state === 'in sync');
    await open(page, `/agents/${agent.instance_uid}`);
    await body(page, server, { backend, collector, send, uid: agent.instance_uid });
  } finally {
    await collector.stop();
    backend.close();
  }
};

async function edit(page, search, button) {
  await page.getByLabel('Search the records').fill(search);
  await page.getByRole('region', { name: 'Records', exact: true }).getByRole('listitem').first().getByRole('button').click();
  const [response] = await Promise.all([page.waitForResponse(/\/preview$/), press(page.getByRole('dialog'), button)]);
  assert.equal(response.status(), 200, await response.text());
  return response.json();
}

const received = ({ documents }) => documents.flatMap(({ resourceLogs }) => resourceLogs).flatMap(({ scopeLogs }) => scopeLogs).flatMap(({ logRecords }) => logRecords).map((log) => ({
  time: log.timeUnixNano, body: log.body.stringValue, attributes: Object.fromEntries((log.attributes ?? []).map(({ key, value }) => [key, value.stringValue ?? value.intValue])),
}));

async function dropAndRedact(page, server, { backend, send }) {
  await follow(page, 'See the data in these pipelines');
  await press(page, 'Take a sample');
  let [round, feeding, reads] = [0, true, 0];
  page.on('request', (request) => (reads += Number(/\/samples\/[0-9a-f]+$/.test(request.url()))));
  const feeder = until('the sample', async () => (await send(logs(++round, 1000)), !feeding));
  await confirm(page, 'Restart and sample').finally(() => (feeding = false));
  await feeder;
  await page.getByRole('group', { name: 'service.name' }).getByText('100 %').waitFor();
  await page.getByText('<b>order</b>').first().waitFor();
  const otlp = await downloaded(page, () => follow(page, 'Download'));

  await edit(page, 'healthz', 'Drop records like this');
  await page.getByText('drops 95 % of logs of service shop for otlp_http').waitFor();
  await edit(page, 'order', 'Redact e-mail addresses');
  await edit(page, 'refund', 'Parse JSON bodies');
  await edit(page, 'order', 'Remove session');
  const diff = await edit(page, 'cache miss', 'Keep 10 % of them');
  const promised = diff.exporters[0].pairs.flatMap(({ after }) => (after ? [{ time: after.time, body: after.body, attributes: after.attributes }] : []));
  assert.doesNotMatch(JSON.stringify(promised), /example\.com|healthz|session/);
  assert.equal(promised.filter(({ attributes }) => attributes.to === '[redacted]').length, 17);
  assert.ok(promised.filter(({ body }) => body.startsWith('cache miss')).length < 8);
  await page.getByRole('cell', { name: /by \[redacted\]/ }).first().waitFor();
  await look(page, 'a data diff');

  assert.equal(reads, 1, 'a refresh of the agent does not load the sample again');
  await press(page, 'Save and roll out');
  await page.getByRole('dialog').getByText('removes the attribute session from logs for otlp_http').waitFor();
  await confirm(page, 'Roll out to 1 agent');
  await server.waitFor('/agents', ({ items: [{ config }] }) => config.state === 'in sync' && config.revision === 2);
  assert.match((await server.api('GET', '/configs/shop')).files[0].body, /^# Logs of the shop\n[^]* # the backend\n/);

  backend.documents.length = 0;
  assert.ok(await send(otlp));
  await until('the backend', () => received(backend).length >= promised.length);
  const inOrder = (records) => records.toSorted((one, other) => one.time.localeCompare(other.time));
  assert.deepEqual(inOrder(received(backend)), inOrder(promised));
}

/** Two services with the same records: mostly debug, by number or only by text. */
function mixedLogs() {
  const levels = [{ severityNumber: 5 }, { severityText: 'DEBUG' }, { severityNumber: 1, severityText: 'fine' }, { severityNumber: 17 }, { severityNumber: 8 }];
  const of = (service) => ({
    resource: { attributes: [{ key: 'service.name', value: { stringValue: service } }, { key: 'deployment.environment.name', value: { stringValue: 'prod' } }] },
    scopeLogs: [{ logRecords: levels.map((level, at) => ({ ...level, body: { stringValue: `${service} ${at}` } })) }],
  });
  return JSON.stringify({ resourceLogs: [of('shop'), of('mail')] });
}

async function reduceSource(page, server, { backend, send }) {
  const traffic = setInterval(() => send(mixedLogs()), 200);
  try {
    await follow(page, 'Usage');
    // Counts lag by half a minute, and the page reads them as often.
    await page.getByRole('link', { name: 'Sample or reduce: shop logs (prod)' }).click({ timeout: 300_000 });
    await press(page, 'Take a sample');
    await confirm(page, 'Restart and sample');
  } finally {
    clearInterval(traffic);
  }
  await page.getByText(/shop has \d+ records in this sample/).waitFor();
  assert.ok(await page.getByLabel('The severity is debug').isChecked());
  await press(page, 'Drop them');
  await page.getByText(/drops \d+ % of debug logs/).waitFor();
  await look(page, "the preview of a source's layer");
  await press(page, 'Save and roll out');
  await pauseWithoutSoak(page);
  await press(page, 'Assign to 1 agent');
  await summary(page, 'reduce-shop-prod revision 1 is assigned. 1 of 1');

  const last = mixedLogs().replaceAll(/"(shop|mail) /g, '"last $1 ');
  await until('the Collector', () => send(last));
  const arrived = () => received(backend).map(({ body }) => body).filter((body) => body.startsWith('last'));
  await until('the backend', () => arrived().includes('last mail 4'));
  assert.deepEqual([...new Set(arrived())].sort(), ['last mail 0', 'last mail 1', 'last mail 2', 'last mail 3', 'last mail 4', 'last shop 3']);
}

/** Saves the browser's key, and forgets it, as a teammate's browser would not have it. */
async function saveKey(page, server, { directory, archive }) {
  const file = `${directory}/saved.key`;
  await press(page, 'Upgrade');
  const [download] = await Promise.all([page.waitForEvent('download'), press(page, 'Save key file')]);
  await download.saveAs(file);
  const { public_key: key } = await server.waitFor('/package-key', (it) => it.public_key);
  execFileSync('minisign', ['-S', '-s', file, '-m', archive]);
  execFileSync('minisign', ['-V', '-P', key, '-m', archive]);
  // The console would write its keys back once the save has ended.
  await page.goto(`${server.url}/mark.svg`);
  await page.evaluate(() => localStorage.clear());
  await page.goto(`${server.url}/connect`);
  await page.getByText(`--package-key ${key}`).waitFor({ state: 'attached' });
  return file;
}

async function upgradeWithoutShell(page, server) {
  const release = await signedRelease();
  const mirror = await startMirror(/^\/v(0\.16[56]\.0)\/otelcol-contrib_\1_linux_a..64\.tar\.gz$/, release.archive);
  const ask = async (version) => {
    await follow(page, 'Agents');
    await follow(page, 'Upgrade Collectors');
    await page.getByRole('textbox', { name: 'Version' }).fill(version);
    await page.getByLabel('linux/arm64').check();
    await page.getByLabel('Mirror').fill(mirror.url);
  };
  try {
    const key = await saveKey(page, server, release);
    await ask('0.0.1');
    await page.getByLabel('Signing key').setInputFiles(key);
    await rejected(page, 422, () => press(page, 'Download and sign'));
    await look(page, 'an upgrade to a release that does not exist');
    await page.getByRole('textbox', { name: 'Version' }).fill('v0.165.0');
    await confirm(page, 'Download and sign');
    await pauseWithoutSoak(page);
    await press(page, 'Assign to 1 agent');
    await summary(page, 'version 0.165.0 is assigned. 1 of 1');
    assert.ok(existsSync(release.marker));
    await ask('0.166.0');
    await press(page, 'Download and sign');
    await press(page, 'Roll out to 1 agent');
    await summary(page, 'version 0.166.0 is assigned. 1 of 1');
  } finally {
    mirror.close();
    await rm(release.directory, { recursive: true, force: true });
  }
}

async function refusedByBackend(page, server, { backend, send }) {
  backend.refuse();
  const traffic = setInterval(() => send(logs(1, 20)), 500);
  try {
    await follow(page, 'Overview');
    await page.getByRole('link', { name: /is not delivering/ }).first().click({ timeout: 300_000 });
    await press(page, 'Show recent errors');
    await page.getByRole('region', { name: 'Errors' }).getByText(/otlp_http: .*401/).waitFor();
    await look(page, 'an agent that does not deliver');
    await follow(page, 'Edit its configuration');
    await page.getByText('No changes yet.').waitFor();
  } finally {
    clearInterval(traffic);
  }
}

async function upgrade(page, server, { collector }) {
  const release = await signedRelease();
  try {
    await press(page, 'Upgrade');
    await page.getByText('Use another key').click();
    await page.getByLabel('Public key for signed upgrades').fill(release.key);
    await look(page, 'the dialog that allows upgrades');
    await collector.administer(await page.getByText('sed -i').innerText());
    await press(page, 'Upload a file instead');
    await page.getByRole('textbox', { name: 'Version' }).fill('0.165.0');
    await page.getByLabel('File', { exact: true }).setInputFiles(release.archive);
    await page.getByLabel('Signature').setInputFiles(`${release.archive}.minisig`);
    await confirm(page, 'Upload');
    await pauseWithoutSoak(page);
    await press(page, 'Assign to 1 agent');
    await summary(page, 'version 0.165.0 is assigned. 1 of 1');
    assert.ok(existsSync(release.marker));
  } finally {
    await rm(release.directory, { recursive: true, force: true });
  }
}

export const sampleCases = [
  ['samples: noisy logs are dropped and addresses redacted, and the backend gets what the preview showed', withCollector(dropAndRedact), IN_TURN],
  ['usage: a row of a real Collector leads to a layer that drops only the debug logs of its source', withCollector(reduceSource), IN_TURN],
  ['collector: a default installation is upgraded twice without a shell', withCollector(upgradeWithoutShell), { ...IN_TURN, refusals: [422] }],
  ['collector: the overview leads to why it does not deliver', withCollector(refusedByBackend), IN_TURN],
  ...(FULL ? [['samples: a Collector that was installed without a key is upgraded with a signed package', withCollector(upgrade, { upgrades: false }), IN_TURN]] : []),
];

// Pages say what the server has judged and stored. Each case checks the outcome on the server, a host or an agent.
import assert from 'node:assert/strict';
import { deploy } from '../sandbox/sample-hosts.mjs';
import { until } from '../sandbox/server.mjs';
import { signInTo } from './chromium.mjs';
import { cli } from './dev-server.mjs';
import { choose, confirm, follow, look, open, press, rowOf, summary, uidOf, unfold } from './steps.mjs';

const NAME = 'shop.example.net';
const WEB = 'services:\n  web:\n    image: nginx:1.29\n    expose: [80]\n';
const CONFIG = 'receivers:\n  otlp:\nexporters:\n  otlphttp:\n    endpoint: https://a.example\n    headers:\n      key: ${secret:KEY}\nservice:\n  pipelines:\n    logs: {receivers: [otlp], exporters: [otlphttp]}\n';

/** Two agents that run a configuration with a secret. Returns its rollout's path. */
async function fleet(server, config = 'edge') {
  for (const n of [1, 2]) await server.addAgent({ n, name: 'otelcol', host: `edge-${n}` });
  await server.api('PUT', '/config-secrets/KEY', { content: btoa('first-value') });
  await server.api('POST', '/configs', { name: config, files: [{ name: 'collector.yaml', body: CONFIG }] });
  const { id } = await server.api('POST', '/assignments', { config, selector: '', batch_percent: 100, strategy: { soak_seconds: 0 } });
  await server.waitFor(`/assignments/${id}`, ({ state, progress }) => state === 'done' && progress.applied === 2);
  return `/assignments/${id}`;
}

async function criticalDomain(page, server) {
  await server.addHost({ name: 'eu-1' });
  await deploy(server, 'shop', WEB);
  await server.api('POST', '/domains', { name: NAME, project: 'shop', service: 'web' });
  await server.waitFor('/domains', ({ items }) => ['warning', 'critical'].includes(items[0].conditions[0].health));
  await signInTo(page, server, '/domains');
  await summary(page, '1 domain; 1 needs attention.');
  await open(page, '/projects/shop');
  await summary(page, '1 of its domains and volumes needs attention.');
  assert.equal(await page.locator('.badge.tone-ok').count(), 0);

  await server.api('DELETE', '/projects/shop?volumes=true');
  await server.waitFor('/trash', ({ items }) => items.some(({ kind }) => kind === 'project'));
  await summary(page, 'In the trash.');
  assert.equal(await page.locator('.badge.tone-ok').count(), 0);
  await open(page, '/services');
  await summary(page, 'No services yet');
  await follow(page.getByText('In the trash:'), 'shop');
  await page.reload();
  await summary(page, 'In the trash.');
  await look(page, 'a project in the trash');
  await press(page, 'Restore project shop');
  await confirm(page, 'Restore project');
  await server.waitFor('/services', ({ items }) => items[0]?.ready === 1);
}

async function updatedSecret(page, server) {
  const host = await server.addHost({ name: 'eu-1' });
  const compose = `${WEB}    secrets: [key]\nsecrets:\n  key: {external: true}\n`;
  await server.api('PUT', '/projects/shop/secrets/key', { content: btoa('first') });
  await deploy(server, 'shop', compose);
  await server.api('PUT', '/projects/shop/secrets/key', { content: btoa('second') });
  await signInTo(page, server, '/projects/shop');
  const secrets = await unfold(page, 'Secrets');
  await secrets.getByText('web keeps an earlier version').waitFor();
  assert.equal(await secrets.getByRole('button', { name: 'Remove key' }).count(), 0);
  const { id } = await deploy(server, 'shop', compose);
  assert.ok(host.state.desired.files.some(({ inline_b64 }) => inline_b64 === btoa('second')));
  await open(page, `/deployments/${id}`);
  await page.getByRole('region', { name: 'Changes' }).getByText('content of secret key changed').waitFor();
}

async function keptPassword(page, server) {
  const host = await server.addHost({ name: 'eu-1' });
  await deploy(server, 'shop', WEB);
  await server.api('POST', '/domain-rules', { domain: { name: NAME, project: 'shop', service: 'web' }, rules: { users: [{ name: 'ann', password: 'open sesame' }] } });
  await server.api('DELETE', `/domains/${NAME}`);
  await signInTo(page, server, '/domains');
  await press(page, 'Add domain');
  await page.getByLabel('Domain name').fill(NAME);
  await page.getByText('This domain will not be public: password for ann.').waitFor();
  await look(page, 'a domain that will not be public');
  await confirm(page, 'Add');
  await until('the password on the host', () => host.state.desired.ingress?.routes?.[0]?.guarded?.rules[0].users.ann);
}

async function narrowerSelector(page, server) {
  const rollout = await fleet(server);
  await signInTo(page, server, rollout);
  await choose(page, 'Edit');
  await page.getByRole('combobox', { name: 'Agent selector' }).fill('host.name=edge-1');
  const leaving = page.getByRole('dialog').locator('.notice', { hasText: '1 agent leaves this rollout' });
  await leaving.getByRole('link', { name: 'edge-2' }).waitFor();
  await page.getByLabel('Priority').click();
  await look(page, 'the agents that leave a rollout');
  await confirm(page, 'Save rollout');
  await server.waitFor(`${rollout}/agents`, ({ items }) => items.map(({ host }) => host).join() === 'edge-1');
}

async function failedSecret(page, server) {
  await fleet(server);
  for (const agent of server.agents) agent.state.error = 'invalid key';
  const { rollouts: [id] } = await server.api('PUT', '/config-secrets/KEY', { content: btoa('wrong-value') });
  await server.waitFor(`/assignments/${id}`, ({ state }) => state === 'rolled back');
  for (const agent of server.agents) agent.state.error = undefined;
  await signInTo(page, server, '/secrets');
  await follow(page, 'New value rolled back');
  await follow(page, 'Replace the value');
  await page.getByRole('dialog').getByLabel('Value').fill('right-value');
  await page.getByRole('dialog').locator('button[type=submit]').click();
  await until('the new value on an agent', () => server.agents.some(({ state }) => Object.values(state.files).join().includes('right-value')));
}

async function withdrawnLayer(page, server) {
  await fleet(server);
  const hasLayer = ({ state }) => Object.values(state.files).join().includes('batch');
  await server.api('POST', '/configs', { name: 'less', files: [{ name: 'collector.yaml', body: 'processors:\n  batch: {}\n' }] });
  const { id } = await server.api('POST', '/assignments', { config: 'layer/less', selector: '', batch_percent: 100, strategy: { soak_seconds: 0 } });
  await server.waitFor(`/assignments/${id}`, ({ state }) => state === 'done');
  assert.ok(server.agents.every(hasLayer));
  await signInTo(page, server, `/assignments/${id}`);
  await press(page, 'Roll back');
  await confirm(page, 'Roll back 2 agents');
  await summary(page, 'It was taken back from its agents, and removed.');
  assert.ok(!server.agents.some(hasLayer));
  await page.reload();
  await summary(page, 'It was taken back from its agents, and removed.');
  await look(page, 'a rollout that was removed');
}

async function colouredLogs(page, server) {
  await server.addHost({ name: 'eu-1' });
  await deploy(server, 'shop', WEB);
  server.print('web-1', ['\u001b[1;31mERROR\u001b[0m: no stock', '\u001b[32mINFO\u001b[0m: sold']);
  await signInTo(page, server, '/logs?project=shop');
  const colourOf = (text) => page.getByRole('log').getByText(text, { exact: true }).evaluate((node) => getComputedStyle(node).color);
  assert.equal(new Set([await colourOf('ERROR'), await colourOf('INFO'), await colourOf(': sold')]).size, 3);
  await look(page, 'logs with colours');
  await page.getByLabel('Filter logs').fill('error: no');
  await until('the match', async () => (await page.locator('mark').allTextContents()).join('') === 'ERROR: no' && (await page.getByRole('log').locator('.line').count()) === 1);
}

async function namedAgents(page, server) {
  await fleet(server, 'a-configuration-with-a-long-name');
  await signInTo(page, server, '/agents');
  const revision = rowOf(page, 1).getByText('1', { exact: true });
  assert.ok(await revision.evaluate((node) => node.getBoundingClientRect().right <= node.closest('td').getBoundingClientRect().right));
  await open(page, `/agents/${uidOf(2)}`);
  await page.getByRole('heading', { level: 1, name: 'otelcol on edge-2' }).waitFor();
  await press(page, 'Restart');
  await page.getByRole('dialog', { name: 'Restart otelcol on edge-2?' }).waitFor();
}

/** Makes an edit from the Usage page, and returns the files that it saved. */
async function reduce(page, server, action, isSampled = false) {
  await open(page, '/usage?signal=traces');
  await page.locator('tr[data-key="checkout traces"]').getByRole('link', { name: /^Sample or reduce/ }).click();
  if (isSampled) {
    await press(page, 'Take a sample');
    await confirm(page, 'Sample');
  }
  await press(page, action);
  await page.getByText(/its processors are simulated|Take a sample to see the effect/).or(page.getByRole('region', { name: 'Your changes' }).getByRole('table')).first().waitFor();
  await press(page, 'Save and roll out');
  await page.getByRole('heading', { level: 1, name: 'New rollout' }).waitFor();
  return JSON.parse(await cli(server, ['configs', 'show', 'reduce-checkout', '-o', 'json'])).files[0].body;
}

async function reducedDemo(page, server) {
  const json = async (...words) => JSON.parse(await cli(server, [...words, '-o', 'json']));
  await page.goto(server.link);
  await page.getByRole('region', { name: 'Demo' }).waitFor();
  await until("the demo's counts", async () => (await json('usage', '--signal', 'traces')).rows[0]?.agent);
  assert.match(await reduce(page, server, 'Keep 10 % of them', true), /"checkout".*SHA256/);
  await page.getByLabel('Soak time').fill('0');
  await press(page, 'Assign to 36 agents');
  await summary(page, 'reduce-checkout revision 1 is assigned. 36 of 36 agents applied.');

  await press(page, 'Roll back');
  await confirm(page, 'Roll back 36 agents');
  await summary(page, 'It was taken back from its agents, and removed.');
  assert.doesNotMatch(await reduce(page, server, 'Drop them'), /SHA256/);
}

const EMPTY = { empty: true };

export const judgementCases = [
  ['judgement: the demo reduces one source, and an edit after the rollback has only itself', reducedDemo, { dev: [] }],
  ['judgement: a project is not green with a failing domain, or in the trash', criticalDomain, { empty: true, refusals: [404] }],
  ['judgement: an updated secret is in use, and in the history', updatedSecret, EMPTY],
  ['judgement: a domain that keeps its password says so before it is added', keptPassword, EMPTY],
  ['judgement: a narrower selector names the agents that leave', narrowerSelector, EMPTY],
  ['judgement: a staged secret that was rolled back says so, and is replaced', failedSecret, EMPTY],
  ["judgement: the rollback of a layer's first revision shows its result", withdrawnLayer, EMPTY],
  ['judgement: logs have their colours, and are searched without them', colouredLogs, EMPTY],
  ['judgement: an agent is named with its host, and the list shows its revision', namedAgents, { empty: true, width: 1280 }],
];

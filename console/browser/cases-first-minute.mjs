// The first minute: from the ready line of `muster dev` to an automatic rollback, and the first screen of an empty server.
import assert from 'node:assert/strict';
import { signInTo } from './chromium.mjs';
import { confirm, follow, look, open, press, summary } from './steps.mjs';

const LIMIT_SECONDS = 90;

/** What needs a container engine is refused with that reason, and the host stays. */
async function simulatedHost(page) {
  await open(page, '/services/demo-shop/web/terminal');
  await press(page, 'Open shell');
  await page.getByText("the demo's simulated host cannot open a shell").waitFor();
  await open(page, '/jobs');
  await press(page, 'Run a command');
  await page.getByRole('dialog').getByRole('combobox').selectOption('demo-shop/web');
  await page.getByLabel('Shell command').fill('true');
  await confirm(page, 'Run');
  await page.getByText("the demo's simulated host cannot run jobs").waitFor();
}

async function demo(page, server) {
  await page.goto(server.link);
  const panel = page.getByRole('region', { name: 'Demo' });
  const graph = panel.getByRole('group', { name: 'Pipeline graph' });
  await panel.getByRole('heading', { name: /36 simulated Collectors/ }).waitFor();
  for (const rate of [/[1-9][\d.K]* spans\/s/, /[1-9][\d.K]* points\/s/]) await graph.getByText(rate).nth(1).waitFor();
  await press(panel, 'Roll out a bad revision');
  await panel.getByRole('heading', { name: 'Revision 2 was rolled back automatically' }).waitFor();
  const seconds = (Date.now() - server.readyAt) / 1000;
  console.log(`      rolled back ${seconds.toFixed(1)} s after the ready line`);
  assert.ok(seconds < LIMIT_SECONDS, `it took ${seconds} s`);
  await panel.getByText(/It reached 4 of 36 .* it stopped delivering/s).waitFor();
  await page.getByText('All 36 agents with an assigned configuration are in sync.').or(page.getByText('All 37 agents with an assigned')).waitFor();
  await press(page, 'Preview the change');
  await page.getByRole('region', { name: 'Preview' }).getByText('GET /health-foods/granola 500').first().waitFor();
  await look(page, 'the demo after its rollback, with its preview');
  await page.getByText('Its host is simulated').waitFor();
  await press(page, 'Deploy a bad release');
  await page.getByText('unknown CURRENCY "EURO"').first().waitFor();
  await summary(page, /rolled back/i);
  await simulatedHost(page);

  assert.equal(new URL(page.url()).hash, '', 'the code has left the address');
  await page.context().clearCookies();
  await page.goto(server.link);
  await page.getByText('This link is wrong or was already used.').waitFor();
}

async function followsHosting(page, server) {
  await signInTo(page, server, '/');
  await summary(page, 'No agents or hosts yet');
  await page.getByRole('button', { name: 'Add a Docker host' }).waitFor();
  await look(page, 'the first screen');
  await press(page, 'Connect a Collector');
  await page.getByRole('heading', { name: 'Set up a Collector' }).waitFor();
  await server.addHost({ name: 'eu-1' });
  await page.getByRole('link', { name: 'Hosts online 1 of 1' }).waitFor();
  assert.equal(await page.getByRole('main').getByText(/Collector|bad revision/).count(), 0);
  await follow(page, 'Deploy your first app');
  await page.getByRole('heading', { level: 1, name: 'New project' }).waitFor();
}

async function followsFleet(page, server) {
  await signInTo(page, server, '/');
  await summary(page, 'No agents or hosts yet');
  await server.addAgent({ n: 1, name: 'otelcol' });
  await page.getByRole('link', { name: 'Choose a starter' }).waitFor();
  await press(page, 'Hide checklist');
  await page.getByRole('link', { name: 'Configure your agents' }).waitFor();
  assert.equal(await page.getByRole('main').getByText(/Docker host|bad revision/).count(), 0);
}

export const firstMinuteCases = [
  ['first minute: the link of muster dev leads to rates and an automatic rollback, with nothing typed', demo, { dev: [] }],
  ['first minute: an empty server offers both products and follows a host', followsHosting, { empty: true }],
  ['first minute: an empty server follows an agent', followsFleet, { empty: true }],
];

// The Usage page on the demo of `muster dev`, which has a flooding and a silent source. cases-samples.mjs has a real Collector's.
import assert from 'node:assert/strict';
import { until } from '../sandbox/server.mjs';
import { signInTo } from './chromium.mjs';
import { cli } from './dev-server.mjs';
import { editResponses, follow, FULL, look, open, press, rejected, summary } from './steps.mjs';

const rowOf = (page, { name, signal }) => page.locator(`tr[data-key="${name} ${signal}"]`).first();

/** Signs in, and returns the demo's rows as the CLI has them. */
async function arrive(page, server) {
  await page.goto(server.link);
  await page.getByRole('region', { name: 'Demo' }).waitFor();
  let rows = [];
  const having = (kind) => rows.find(({ change, agent }) => change?.kind === kind && change.needs_attention && (agent || kind === 'silent'));
  await until("the demo's counts", async () => {
    ({ rows } = JSON.parse(await cli(server, ['usage', '-o', 'json'])));
    // Conditions appear just before the counts are stored, and until then the rows have no order.
    return having('silent') && having('flood') && rows[0].amount.bytes_per_day > 0;
  });
  return { largest: rows[0], silent: having('silent'), flooding: having('flood') };
}

async function whoSends(page, server) {
  const { largest, silent, flooding } = await arrive(page, server);
  await follow(page.getByRole('group', { name: 'Fleet' }), 'Usage');
  await summary(page, `The largest is ${largest.name} ${largest.signal}`);
  await page.getByRole('table', { name: 'Usage by source' }).locator('tbody tr').first().and(rowOf(page, largest)).getByText(/^~[\d.]+ [kMGT]B$/).waitFor();
  await rowOf(page, silent).getByText(/^silent for/).waitFor();
  await rowOf(page, flooding).getByText(/^flooding for .* times/).waitFor();
  await page.getByRole('img', { name: /^Bytes per day over time/ }).locator('canvas').waitFor();
  await look(page, 'the usage of the demo');

  await page.getByLabel('Group by').selectOption('host');
  await page.getByLabel('Signal').selectOption('logs');
  await page.getByLabel('Time range').selectOption('6h');
  await page.reload();
  await page.getByRole('table', { name: 'Usage by host' }).waitFor();
  assert.equal(new URL(page.url()).search, '?range=6h&by=host&signal=logs');
  const selector = page.getByRole('combobox', { name: 'Agent selector' });
  await selector.fill('a b c');
  await rejected(page, 400, () => selector.press('Enter'));
  await selector.fill('team=nobody');
  await selector.press('Enter');
  await follow(page, 'Clear filters');
  await rowOf(page, largest).waitFor();

  await follow(page, 'Overview');
  await page.getByRole('region', { name: 'Needs attention' }).getByRole('link', { name: silent.name }).click();
  await page.getByRole('heading', { level: 1, name: `Usage of ${silent.name}` }).waitFor();
  await rowOf(page, silent).getByText(/^silent for/).waitFor();
  await page.setViewportSize({ width: 360, height: 740 });
  await follow(page, 'All sources');
  await page.locator('tr.below').first().waitFor();
  await look(page, 'the usage on a phone');

  await open(page, '/alerts');
  for (const rule of ['Source silent', 'Source flooding']) await page.getByRole('link', { name: new RegExp(`^${rule}: `) }).first().waitFor();
  await open(page, '/alerts/rules');
  await page.getByRole('cell', { name: /^Scrape target down/ }).waitFor();
}

async function reduce(page, server) {
  const { flooding } = await arrive(page, server);
  await open(page, '/usage');
  await rowOf(page, flooding).getByRole('link', { name: /^Sample or reduce/ }).click();
  for (const trait of [`The ${flooding.kind} is ${flooding.name}`, `The severity is ${flooding.change.severity}`]) assert.ok(await page.getByLabel(trait).isChecked());
  await press(page, 'Drop them');
  await page.getByText('Take a sample to see the effect').waitFor();
  await page.getByText(`resource.attributes["service.name"] == "${flooding.name}"`).waitFor();
  await look(page, "a source's layer");
  await press(page, 'Save and roll out');
  await page.getByRole('heading', { level: 1, name: 'New rollout' }).waitFor();
  assert.ok(await page.getByLabel('Add as a layer').isChecked());
  await summary(page, /36 of 36 agents that match would get reduce-/);
}

/** Real savings appear minutes after a rollout. */
async function savings(page, server) {
  const sources = [{ name: '<b>checkout</b>', signal: 'logs', records_before: 82e6, records_after: 8e6, bytes_per_day: 37e9 }];
  const [start, at] = [Math.round(Date.now() / 1000) - 7200, new Date(Date.now() - 5400_000).toISOString()];
  const rollout = { assignment: '1', title: 'gateway revision 3', started_at: at, ended_at: at, savings: { minutes: 5, records_per_day: 74e6, bytes_per_day: 37e9, share: 0.9, sources } };
  const amount = { records: 100, records_per_day: 8e6, bytes_per_day: 4e9 };
  const row = { ...sources[0], kind: 'service', environment: '', amount, share: 1, is_size_measured: true, severities: {}, change: null, agent: null, points: [9e4, 1e4] };
  await editResponses(page, '**/telemetry/usage*', (usage) => Object.assign(usage, { start, interval_seconds: 3600, rows: [row], total: amount, total_points: row.points, rollouts: [rollout] }));
  await editResponses(page, '**/assignments/1/usage', (usage) => Object.assign(usage, { rollout }));
  await signInTo(page, server, '/usage', 'viewer');
  await page.getByTitle(/^Rollout of gateway revision 3 at/).waitFor();
  await page.getByRole('row', { name: /gateway revision 3.*Saves ~37 GB a day \(90 %\)/ }).getByRole('link').click();
  const effect = page.getByRole('region', { name: 'Effect on usage' });
  await effect.getByRole('row', { name: /<b>checkout<\/b>.*~37 GB less/ }).waitFor();
  await look(page, "a rollout's savings");
  await follow(effect, '<b>checkout</b>');
  await page.getByRole('heading', { level: 1, name: 'Usage of <b>checkout</b>' }).waitFor();
}

export const usageCases = [
  ['usage: the demo shows who sends the most, who floods and who went silent', whoSends, { dev: [], refusals: [400] }],
  // cases-samples.mjs does this with a real Collector.
  ...(FULL ? [['usage: a flooding source leads to a layer for its dominant severity', reduce, { dev: [] }]] : []),
  ['usage: a rollout is marked on the chart, and its page shows what it saved', savings],
];

// Canary stages, image updates and app telemetry.
import assert from 'node:assert/strict';
import { deploy } from '../sandbox/sample-hosts.mjs';
import { until } from '../sandbox/server.mjs';
import { signInTo } from './chromium.mjs';
import { confirm, follow, isPlainText, look, open, press, rejected, rowOf, summary, unfold } from './steps.mjs';

const web = (tag, extension = '') => `services:\n  web:\n    image: nginx:${tag}\n    x-muster: {${extension}}\n`;
/** Requests that each took up to 8 ms. */
const sample = (requests, errors = 0) => ({ errors, latency: Array(32).fill(0).with(6, requests) });

async function inActivity(page, sentence) {
  await open(page, '/activity');
  await page.getByRole('main').filter({ hasText: sentence }).waitFor();
  await isPlainText(page, 'the activity');
}

async function canary(page, server) {
  const host = await server.addHost({ name: 'eu-1' });
  await deploy(server, 'shop', web('1.29'));
  await server.api('POST', '/domains', { name: 'shop.example.net', project: 'shop', service: 'web', port: 80 });
  await server.api('POST', '/projects/shop/deployments', { files: [{ name: 'compose.yaml', text: web('1.30', 'canary: {stages: [10, 60], soak: 1s, approval: every}') }] });
  const stage = (percent, hasText) => page.locator(`tr[data-key="web at ${percent}%"]`, { hasText });
  const split = () => host.state.desired.ingress?.routes?.[0]?.canary;
  async function report(percent, traffic) {
    await until(`a split of ${percent}%`, () => split()?.percent === percent);
    host.update({ canaries: { [split().id]: traffic } });
  }
  await signInTo(page, server, '/deployments/2');
  await stage(10, 'too little traffic').waitFor();
  await report(10, { canary: sample(4, 1), baseline: sample(36) });
  await stage(10, /4 requests, 1 error \(25%\), p95\s≤\s8\sms\s*36 requests, 0 errors/).waitFor();
  await press(page, 'Approve');
  await page.getByRole('dialog').getByText('The stage ends as “not judged”.').waitFor();
  await confirm(page, 'Approve 1 stage');
  await stage(10, /not judged\s*approved by admin/).locator('.mark.warn').waitFor();

  await report(60, { canary: sample(600), baseline: sample(400) });
  await stage(60, 'awaiting approval').waitFor();
  await look(page, 'a canary');
  await press(page, 'Approve');
  await confirm(page, 'Approve 1 stage');
  await stage(60, 'passed').waitFor();
  await summary(page, 'Deployment 2 of shop is done');
  await page.getByText('1 of 2 canary stages not judged').waitFor();
  assert.equal(await page.getByText('A service failed').count(), 0);
  await inActivity(page, 'approved a canary stage of deployment 2 of shop: web at 10%.');
}

async function imageUpdate(page, server) {
  const [old, moved] = ['a', 'b'].map((digit) => `sha256:${digit.repeat(64)}`);
  const host = await server.addHost({ name: 'eu-1', tags: { 'nginx:1.29': old, 'redis:8': old } });
  await deploy(server, 'shop', `${web('1.29')}  cache:\n    image: redis:8\n`);
  const row = (name) => page.getByRole('region', { name: 'Image updates' }).getByRole('row', { name }).waitFor();
  await signInTo(page, server, '/projects/shop');
  await unfold(page, 'Image updates');
  await row('web not checked');
  await row('cache not checked');
  host.update({ tags: { 'nginx:1.29': moved } });
  await press(page, 'Check for updates');
  await row('web update available');
  await row('cache check failed manifest unknown');
  await page.getByRole('button', { name: 'Check for updates', disabled: false }).waitFor();
  await look(page, 'image updates');
  await press(page, 'Update web');
  await isPlainText(page, 'the update dialog');
  await page.getByText('New digest', { exact: true }).click();
  await page.getByText(moved).waitFor();
  await confirm(page, 'Update 1 service');
  await summary(page, 'Deployment 2 of shop is done: 1 service changed.');
  await isPlainText(page, 'the deployment of an update');
  assert.ok(host.state.replicas.some(({ image }) => image.digest === moved));
  await inActivity(page, 'updated the images of project shop');
}

async function appTelemetry(page, server) {
  const host = await server.addHost({ name: 'eu-1' });
  await signInTo(page, server, '/settings/telemetry');
  await press(page, 'Set backend');
  const endpoint = page.getByLabel('OTLP/HTTP endpoint');
  await endpoint.fill('https://otlp.example.com/v1/traces');
  await press(page, 'Add header');
  await page.getByRole('textbox', { name: 'Header' }).fill('x-api-key');
  await page.getByLabel('Value').fill('hush-hush');
  await rejected(page, 422, () => press(page, 'Save settings'));
  await look(page, 'the telemetry dialog');
  await endpoint.fill('https://otlp.example.com');
  await confirm(page, 'Save settings');
  await press(page, 'Edit backend');
  await endpoint.fill('https://otlp.example.com/otlp');
  await confirm(page, 'Save settings');
  await page.getByText('https://otlp.example.com/otlp').waitFor();
  await page.getByText('x-api-key').waitFor();
  // Neither the refused attempt nor the edit created a token.
  const { items } = await server.api('GET', '/tokens');
  assert.equal(items.filter(({ label }) => label === 'app telemetry').length, 1);

  await deploy(server, 'shop', `${await page.getByRole('region', { name: 'Compose line' }).innerText()}\n${web('1.29')}`);
  await page.getByRole('region', { name: 'Projects' }).getByRole('link', { name: 'shop' }).waitFor();
  await look(page, 'the telemetry settings');
  const token = () => /Bearer (mst_[0-9a-f]+)/.exec(host.state.desired?.files?.map(({ inline_b64 }) => atob(inline_b64 ?? '')).join())?.[1];
  await until("the host to get the Collector's token", token);
  await server.addAgent({ n: 1, name: 'otelcol', token: token() });
  await server.waitFor('/agents?selector=role%3Dapp-telemetry', (agents) => agents.items.length === 1);
  await follow(page, 'View Collectors');
  await rowOf(page, 1).waitFor();
  await inActivity(page, 'changed app telemetry settings: endpoint from https://otlp.example.com to https://otlp.example.com/otlp.');
}

export const releaseCases = [
  ['canary: stages show live traffic and take approval, and one without traffic does not pass', canary, { empty: true }],
  ['image updates: a check finds a moved tag, and the update deploys it', imageUpdate, { empty: true, width: 360, theme: 'dark' }],
  ['app telemetry: the first save creates the token that Collectors enrol with', appTelemetry, { empty: true, refusals: [422] }],
];

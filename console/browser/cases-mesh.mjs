// Mesh health and per-host settings.
import { until } from '../sandbox/server.mjs';
import { signInTo } from './chromium.mjs';
import { confirm, press, summary } from './steps.mjs';

async function health(page, server) {
  const [first, second] = [await server.addHost({ name: 'eu-1' }), await server.addHost({ name: 'eu-2' })];
  await signInTo(page, server, '/mesh');
  await summary(page, '2 of 2 hosts healthy.');
  second.update({ linkState: 'down' });
  await summary(page, '1 of 2 hosts healthy.');
  await page.getByRole('table', { name: 'Mesh hosts' }).getByRole('link', { name: 'eu-2' }).click();
  await page.getByRole('region', { name: 'Links from eu-2' }).getByRole('row', { name: /^eu-1 down/ }).waitFor();
  await press(page, 'Edit settings');
  await page.getByLabel('Endpoint').fill('203.0.113.7:5050');
  await page.getByLabel('MTU').fill('1380');
  await confirm(page, 'Save');
  await summary(page, 'MTU 1380');
  await until('the peer to get the endpoint', () => first.state.desired.peers[0].endpoints.includes('203.0.113.7:5050'));
}

export const meshCases = [['mesh: a broken link appears live, and an endpoint override reaches the peer', health, { empty: true }]];

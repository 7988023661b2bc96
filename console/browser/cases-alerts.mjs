// Alerts, with a receiver on loopback as their channel.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { signInTo } from './chromium.mjs';
import { confirm, follow, look, press, rejected, summary } from './steps.mjs';

async function lifecycle(page, server) {
  await signInTo(page, server, '/alerts/rules');
  await press(page, 'Edit Agents gone');
  await page.getByLabel('Fires after').fill('0');
  await page.getByLabel('Resolves after').fill('0');
  await look(page, 'a rule');
  await confirm(page, 'Save rule');
  await server.addAgent({ n: 1, name: 'otelcol' });
  await server.disconnectAgent(1);
  await follow(page, 'Active');
  await summary(page, '1 alert firing.');
  await follow(page, 'Overview');
  const [{ summary: sentence }] = (await server.api('GET', '/alerts')).items;
  await page.getByRole('region', { name: 'Needs attention' }).getByRole('link', { name: sentence }).waitFor();

  await follow(page, 'Alerts');
  await page.getByRole('button', { name: /^Silence Agents gone/ }).click();
  await page.getByLabel('Comment').fill('moving racks');
  await confirm(page, 'Silence');
  await page.getByText('silenced; ends').waitFor();
  await look(page, 'a silenced alert');
  await page.getByRole('button', { name: /^End the silence/ }).click();
  await page.getByText('moving racks').waitFor({ state: 'detached' });

  await server.addAgent({ n: 1, name: 'otelcol' });
  await summary(page, 'No active alerts.');
  await follow(page, 'History');
  await page.getByRole('row', { name: /^Agents gone.*resolved/ }).waitFor();
}

async function channels(page, server) {
  const bodies = [];
  const receiver = createServer(async (request, response) => {
    bodies.push(JSON.parse(await text(request)));
    response.writeHead(bodies.length === 1 ? 404 : 200, { connection: 'close' }).end('ok');
  }).unref();
  await once(receiver.listen(0, '127.0.0.1'), 'listening');
  await signInTo(page, server, '/alerts/channels');
  await press(page, 'Add channel');
  await look(page, 'a mail channel');
  await page.getByLabel('Name', { exact: true }).fill('on call');
  await page.getByLabel('Type').selectOption('Slack');
  await page.getByLabel('Webhook URL').fill(`http://127.0.0.1:${receiver.address().port}/hook`);
  await rejected(page, 422, () => press(page, 'Save channel'));
  await page.getByLabel('Name', { exact: true }).fill('ops');
  await confirm(page, 'Save channel');
  await press(page, 'Test ops');
  await page.getByText('HTTP 404').waitFor();

  await press(page, 'Edit ops');
  await page.getByLabel('Severity').selectOption('Critical only');
  await page.getByLabel('Limit to a scope').check();
  await page.getByLabel('Projects').fill('shop');
  await confirm(page, 'Save channel');
  await page.getByText('of projects shop').waitFor();
  await press(page, 'Test ops');
  await page.getByText('delivered').waitFor();
  assert.ok(bodies[1].text);
  await look(page, 'a channel');
  await press(page, 'Remove ops');
  await confirm(page, 'Remove channel');
  await summary(page, 'No channels');
  receiver.close();
}

export const alertCases = [
  ['alerts: one fires, needs attention, is silenced and resolves', lifecycle, { empty: true }],
  ['alerts: a channel is added, tested, routed and removed', channels, { empty: true, refusals: [422], theme: 'dark', width: 360 }],
];

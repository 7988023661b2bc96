// Webhooks, against a receiver on loopback.
import assert from 'node:assert/strict';
import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { text } from 'node:stream/consumers';
import { signInTo } from './chromium.mjs';
import { confirm, look, press, rejected } from './steps.mjs';

async function lifecycle(page, server) {
  const requests = [];
  const receiver = createServer(async (request, response) => {
    requests.push({ headers: request.headers, body: await text(request) });
    response.writeHead(requests.length === 1 ? 500 : 204, { connection: 'close' }).end();
  }).unref();
  await once(receiver.listen(0, '127.0.0.1'), 'listening');
  await signInTo(page, server, '/settings/webhooks');
  await press(page, 'Add webhook');
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel('Name').fill('on call');
  await dialog.getByLabel('URL').fill(`http://127.0.0.1:${receiver.address().port}/hook`);
  await dialog.getByLabel('host.offline').check();
  await rejected(page, 422, () => press(page, 'Create webhook'));
  await look(page, 'the webhook dialog');
  await dialog.getByLabel('Name').fill('ops');
  await confirm(page, 'Create webhook');
  const secret = (await page.getByRole('region', { name: 'signing secret' }).innerText()).trim();

  const row = page.locator('tr[data-key="ops"]');
  await press(page, 'Test ops');
  await row.getByText('HTTP 500').waitFor();
  await press(page, 'Test ops');
  await row.getByText('delivered').waitFor();
  const { headers, body } = requests[1];
  const hmac = createHmac('sha256', Buffer.from(secret.slice('whsec_'.length), 'base64')).update(`${headers['webhook-id']}.${headers['webhook-timestamp']}.${body}`);
  assert.equal(headers['webhook-signature'], `v1,${hmac.digest('base64')}`);
  await press(page, 'History of ops');
  await dialog.getByRole('listitem').nth(1).getByText('failed').waitFor();
  await look(page, 'the deliveries');
  await confirm(page, 'Close');
  await press(page, 'Remove ops');
  await confirm(page, 'Remove webhook');
  await row.waitFor({ state: 'detached' });
  receiver.close();
}

export const webhookCases = [['webhooks: one is created, tested, verified with its secret and removed', lifecycle, { empty: true, refusals: [422] }]];

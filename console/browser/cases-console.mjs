// Sign-in, the agent list and page, live updates, the overview and keyboard navigation.
import assert from 'node:assert/strict';
import { scan } from './axe.mjs';
import { signIn, signInTo } from './chromium.mjs';
import { editResponses, open, rejected, rowOf, signedIn, summary, uidOf, unfold } from './steps.mjs';

const focusedRow = (page) => page.evaluate(() => document.activeElement?.closest('tr')?.dataset.key ?? null);

const using = [
  ['a wrong password is said, the right one leads to the page that was asked for', async (page, server) => {
    await page.goto(`${server.url}/agents/${uidOf(1)}`);
    await page.getByLabel('Username').fill('admin');
    await page.getByLabel('Password').fill('wrong');
    await page.getByRole('button', { name: 'Sign in' }).click();
    await page.getByText('Incorrect username or password.').waitFor();
    await page.getByText('muster admin reset-login').waitFor();
    await page.getByLabel('Password').fill(server.password);
    await page.keyboard.press('Enter');
    await page.getByRole('heading', { level: 1, name: 'otelcol-gateway' }).waitFor();
  }],

  ['the list says what is true and shows the table', async (page, server) => {
    await signedIn(page, server);
    await summary(page, '10 agents: 9 connected, 1 disconnected. 1 unhealthy.');
    assert.equal(await page.locator('tbody tr').count(), 10);
    assert.match(await rowOf(page, 2).textContent(), /not configurable/);
    assert.match(await rowOf(page, 3).textContent(), /connected.*unhealthy/s);
  }],

  ['s38 a hostile name is shown as text and does nothing', async (page, server) => {
    await signedIn(page, server);
    const row = rowOf(page, 8);
    await row.getByText(`'><img src=x onerror="document.title='owned'">`).waitFor();
    assert.equal(await page.locator('tbody img, tbody script, tbody b, tbody i').count(), 0);
    await row.getByRole('link').click();
    await page.getByRole('heading', { name: 'Identity' }).waitFor();
    assert.equal(await page.locator('main img, main script, main b, main i').count(), 0);
    assert.notEqual(await page.title(), 'owned');
    assert.equal(await page.evaluate(() => document.body.textContent.includes('\u202e')), false);
  }],

  ['search, filters, selector and sort are in the address and survive a reload', async (page, server) => {
    await signedIn(page, server);
    await page.keyboard.press('/');
    await page.keyboard.type('otelcol');
    await page.waitForURL(/q=otelcol/);
    await summary(page, '5 of 10 agents match.');
    await page.getByLabel('Health').selectOption('unhealthy');
    await summary(page, '1 of 10 agents matches.');
    await page.reload();
    await summary(page, '1 of 10 agents matches.');
    assert.equal(await page.getByLabel('Search').inputValue(), 'otelcol');
    await page.goto(`${server.url}/agents?selector=service.name%3Dotelcol-vm&replaced=true`);
    await summary(page, '2 of 10 agents match.');
    assert.equal(await page.getByLabel('Show replaced').isChecked(), true);
    await page.goto(`${server.url}/agents`);
    await page.getByRole('button', { name: 'Last seen' }).click();
    await page.waitForURL(/sort=last_seen/);
    await page.getByRole('button', { name: 'Last seen' }).click();
    await page.waitForURL(/sort=-last_seen/);
    await page.getByRole('columnheader', { name: 'Last seen' }).and(page.locator('[aria-sort=descending]')).waitFor();
    await page.goBack();
    await page.waitForURL(/sort=last_seen/);

    await page.getByLabel('Search').fill('service.version>1.9');
    await page.getByRole('link', { name: 'Use the search as a selector' }).click();
    await summary(page, '2 of 10 agents match.');
    for (const first of ['1.12.0', '2.7.1']) {
      await page.getByRole('button', { name: 'Version' }).click();
      await page.locator('tr[data-key]').first().getByText(first).waitFor();
    }
  }],

  ['a selector that cannot be read is marked at its place', async (page, server) => {
    await signedIn(page, server);
    await page.getByRole('combobox', { name: 'Selector' }).fill('host.name=a, =b');
    await rejected(page, 400, () => page.getByRole('combobox', { name: 'Selector' }).press('Enter'));
    // Nothing of an older list stands there as if it were the answer.
    await summary(page, 'Invalid selector');
    assert.equal(await page.locator('[data-row]').count(), 0);
    assert.equal(await page.getByRole('combobox', { name: 'Selector' }).getAttribute('aria-invalid'), 'true');
    await page.getByRole('combobox', { name: 'Selector' }).press('Escape');
    await summary(page, /^10 agents/);
  }, { refusals: [400] }],

  ['a selector that is half written does not call back who goes elsewhere', async (page, server) => {
    await signedIn(page, server);
    await page.getByRole('combobox', { name: 'Selector' }).fill('os');
    await page.getByRole('option', { name: 'os.type' }).waitFor();
    await page.keyboard.press('Escape');
    // By the address, as a link in a message does: without a click that takes the focus first.
    await open(page, `/agents/${uidOf(1)}`);
    await page.getByRole('heading', { name: 'Identity' }).waitFor();
    await (await unfold(page, 'Timeline')).getByText('connected').first().waitFor();
    assert.ok(page.url().endsWith(uidOf(1)), page.url());
  }],

  ['replaced agents are folded away until asked for', async (page, server) => {
    await signedIn(page, server);
    assert.equal(await rowOf(page, 11).count(), 0);
    assert.match(await rowOf(page, 10).textContent(), /replacement/);
    await page.getByLabel('Show replaced').check();
    await rowOf(page, 11).waitFor();
    await rowOf(page, 11).getByRole('link').click();
    await page.getByRole('link', { name: 'View its replacement' }).click();
    await page.waitForURL(new RegExp(uidOf(10)));
  }],

  ['a long list is read page by page', async (page, server) => {
    await signedIn(page, server);
    await page.getByText('100 rows of 160').waitFor();
    await page.getByRole('link', { name: 'Next page' }).click();
    await page.getByText('60 rows of 160, page 2').waitFor();
    await page.reload();
    await page.getByText('60 rows of 160, page 2').waitFor();
    await page.getByRole('link', { name: 'First page' }).click();
    await page.getByText('100 rows of 160').waitFor();
  }, { workers: 150 }],
];

const live = [
  ['a row turns silent in place and the sentence follows', async (page, server) => {
    await signedIn(page, server);
    await rowOf(page, 1).evaluate((row) => (row.marked = true));
    // The server waits at least 90 s before it calls an agent silent.
    await editResponses(page, /\/api\/v1\/agents(\?|$)/, ({ items }) => (items.find((agent) => agent.instance_uid === uidOf(1)).state = 'silent'));
    await editResponses(page, '**/api/v1/overview', ({ agents }) => Object.assign(agents, { connected: 8, silent: 1 }));
    server.agent(1).update({ version: '0.150.0' });
    await rowOf(page, 1).getByText('silent', { exact: true }).waitFor();
    assert.equal(await rowOf(page, 1).evaluate((row) => row.marked), true);
    await summary(page, /8 connected, 1 silent/);
  }],

  ['a new agent is announced, not pushed in', async (page, server) => {
    await signedIn(page, server);
    await server.addAgent({ n: 50, name: 'aaa-first' });
    const announced = page.getByRole('button', { name: '1 new: show it' });
    await announced.waitFor();
    assert.equal(await rowOf(page, 50).count(), 0);
    await announced.click();
    await rowOf(page, 50).waitFor();
    await announced.waitFor({ state: 'detached' });
  }],

  ['an agent that is forgotten elsewhere stays in its place, marked', async (page, server) => {
    await signedIn(page, server);
    await server.api('DELETE', `/agents/${uidOf(7)}`);
    await rowOf(page, 7).getByText('forgotten').waitFor();
  }, { refusals: [404] }],

  ['a lost stream is shown, heals, and what was missed is read', async (page, server) => {
    await signedIn(page, server);
    await page.route('**/api/v1/events', (route) => route.fulfill({ status: 503 }));
    server.proxy.cut('/events');
    await page.getByText(/not live.*reconnecting/).waitFor();
    await server.disconnectAgent(1);
    await page.unroute('**/api/v1/events');
    await page.getByText('live', { exact: true }).waitFor();
    await rowOf(page, 1).getByText('disconnected').waitFor();
  }, { refusals: [503, 'net::ERR_INCOMPLETE_CHUNKED_ENCODING'] }],

  ['an empty fleet teaches, and the first agent turns up by itself', async (page, server) => {
    await signIn(page, server);
    await page.getByRole('button', { name: 'Connect a Collector' }).click();
    await page.getByText('Waiting for an agent.').waitFor();
    await page.getByRole('region', { name: 'install command' }).waitFor();
    await page.getByRole('tab', { name: 'Upstream supervisor' }).click();
    await page.getByText(`endpoint: ${server.server.opamp.replace('http', 'ws')}`).waitFor();
    await scan(page, 'the empty list');
    await page.getByText('live', { exact: true }).waitFor();
    await page.getByRole('link', { name: 'Agents', exact: true }).click();
    await page.getByText('Waiting for an agent.').waitFor();
    await server.addAgent({ n: 1, name: 'first' });
    await rowOf(page, 1).getByText('connected').waitFor();
    await summary(page, '1 agent: 1 connected.');
  }, { empty: true }],

  ['a session that ends elsewhere leads back to signing in', async (page, server) => {
    await signedIn(page, server);
    await server.api('DELETE', '/session');
    server.agent(1).update({ healthy: false });
    await page.getByText('Your session has ended.').waitFor();
    await page.getByLabel('Username').fill('admin');
    await page.getByLabel('Password').fill(server.password);
    await page.keyboard.press('Enter');
    await rowOf(page, 1).getByText('unhealthy', { exact: true }).waitFor();
  }],
];

const overview = [
  ['the overview says what is true of configurations and leads to the agents that it counts', async (page, server) => {
    await signIn(page, server);
    await summary(page, /^\d+ problems need attention/);
    await page.getByRole('link', { name: 'Agents connected 9 of 10' }).waitFor();
    await page.getByText('2 of 5 agents with an assigned configuration in sync; 1 failed, 1 drifted, 1 applying.').waitFor();
    await page.getByRole('listitem').filter({ hasText: /otelcol-batch on .* could not apply/ }).getByText('Agent exited unexpectedly with exit code 1').waitFor();
    await (await unfold(page, 'Agents by configuration')).getByRole('link', { name: '1 drifted' }).click();
    await page.waitForURL(/config_state=drifted/);
  }],
];

const connecting = [
  ['the guide makes a token, keeps it while tabs change, and shows who arrives', async (page, server) => {
    await signInTo(page, server, '/connect');
    await page.getByText('live', { exact: true }).waitFor();
    await page.getByRole('button', { name: 'Create token' }).click();
    const line = page.getByText(/^export OPAMP_TOKEN=mst_/);
    await line.waitFor();
    const [key] = (await line.filter({ hasText: '--package-key' }).textContent()).match(/RW\S{54}$/);
    const [text, ...install] = (await line.textContent()).split(' && ');
    assert.equal(install.join(' && '), `${(await server.api('GET', '/supervisor/install')).command} --allow-samples --package-key ${key}`);
    await page.getByRole('tab', { name: 'Demo' }).click();
    await page.getByText('muster dev', { exact: true }).waitFor();
    await page.getByRole('tab', { name: 'Collector with extension' }).click();
    assert.equal(await line.textContent(), text);
    await server.addAgent({ n: 60, name: 'newcomer' });
    await page.getByRole('link', { name: 'newcomer' }).waitFor();
    await scan(page, 'connect with a token and an arrival');
  }],
];

const agentPage = [
  ['an agent opens with its parts and follows live', async (page, server) => {
    await signedIn(page, server);
    await rowOf(page, 3).getByRole('link').click();
    await page.getByRole('heading', { level: 1, name: 'otelcol-node' }).waitFor();
    await page.getByRole('region', { name: 'Health' }).getByText('export failed: 429 Too Many Requests').first().waitFor();
    await page.getByRole('link', { name: 'Effective configuration' }).click();
    await page.getByText('secrets are masked; the agent').waitFor();
    await page.getByRole('link', { name: 'Details' }).click();
    await page.getByText('process.pid').waitFor();
    await page.getByText('CLI and API').click();
    await page.getByText(`muster agents show ${uidOf(3)}`).last().waitFor();
    server.agent(3).update({ healthy: true });
    await page.getByText(/; it needs attention/).waitFor();
    await page.getByText(/its own metrics are not collected/).first().waitFor();
    await server.disconnectAgent(3);
    await page.getByText(/^Disconnected; it was last healthy/).waitFor();
  }],

  ["the Collector's extension says why it cannot be configured and how it could be", async (page, server) => {
    await signInTo(page, server, `/agents/${uidOf(2)}`);
    await page.getByText((await server.api('GET', `/agents/${uidOf(2)}`)).config.reason).last().waitFor();
    await page.getByText('How to run it under the supervisor').click();
    await page.getByText('opampsupervisor --config supervisor.yaml').waitFor();
    await page.getByText('Remote configuration is not supported; see above.').waitFor();
    await page.getByRole('link', { name: 'Get a token and setup instructions' }).click();
    await page.getByRole('tab', { name: 'Linux' }).waitFor();
  }],

  ['forgetting is off while an agent is here, and asks for the name when it is gone', async (page, server) => {
    await signInTo(page, server, `/agents/${uidOf(1)}`);
    assert.equal(await page.getByRole('button', { name: 'Forget agent' }).isDisabled(), true);
    await page.goto(`${server.url}/agents/${uidOf(7)}`);
    await page.getByRole('button', { name: 'Forget agent' }).click();
    await scan(page, 'the dialog');
    await page.getByLabel('Type report-python to confirm').fill('report-python');
    await page.getByRole('button', { name: 'Forget report-python' }).click();
    await summary(page, /^9 agents/);
    assert.equal(await rowOf(page, 7).count(), 0);
  }],

  ['an unknown agent and an unknown page say so', async (page, server) => {
    await signInTo(page, server, '/agents/nobody');
    await page.getByRole('heading', { name: 'Agent not found' }).waitFor();
    await page.goto(`${server.url}/somewhere`);
    await page.getByRole('heading', { name: 'Page not found' }).waitFor();
  }, { refusals: [400] }],
];

const keyboard = [
  ['the keyboard walks rows, opens, goes back, searches and helps', async (page, server) => {
    await signedIn(page, server);
    const order = await page.locator('tbody tr').evaluateAll((rows) => rows.map((row) => row.dataset.key));
    await page.keyboard.press('ArrowDown');
    assert.equal(await focusedRow(page), order[0]);
    await page.keyboard.press('ArrowDown');
    await page.keyboard.press('ArrowDown');
    await page.keyboard.press('ArrowUp');
    assert.equal(await focusedRow(page), order[1]);
    await page.keyboard.press('End');
    assert.equal(await focusedRow(page), order.at(-1));
    await page.keyboard.press('Enter');
    await page.waitForURL(new RegExp(order.at(-1)));
    await page.keyboard.press('Escape');
    await page.waitForURL(`${server.url}/agents`);
    await page.keyboard.press('?');
    await page.getByRole('dialog', { name: 'Keyboard shortcuts' }).waitFor();
    await page.keyboard.press('Escape');
    await page.locator('dialog').waitFor({ state: 'detached' });
    await page.keyboard.press('g');
    await page.keyboard.press('n');
    await page.waitForURL(/connect/);
    await page.getByRole('tab').first().waitFor();
    await page.keyboard.press('g');
    await page.keyboard.press('a');
    await page.waitForURL(`${server.url}/agents`);
    await page.keyboard.press('/');
    await page.getByLabel('Search').and(page.locator(':focus')).waitFor();
    await page.keyboard.type('g a?');
    assert.equal(await page.getByLabel('Search').inputValue(), 'g a?');
    await page.keyboard.press('Escape');
    assert.equal(await page.getByLabel('Search').inputValue(), '');
  }],

  ['the theme can be chosen and is kept', async (page, server) => {
    await signedIn(page, server);
    const ground = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
    const light = await ground();
    await page.getByRole('button', { name: 'Theme: system' }).click();
    await page.getByRole('button', { name: 'Theme: light' }).click();
    await page.getByRole('button', { name: 'Theme: dark' }).waitFor();
    const dark = await ground();
    assert.notEqual(dark, light);
    await page.reload();
    await page.getByRole('button', { name: 'Theme: dark' }).waitFor();
    assert.equal(await ground(), dark);
  }],
];

export const consoleCases = [...using, ...live, ...overview, ...connecting, ...agentPage, ...keyboard];

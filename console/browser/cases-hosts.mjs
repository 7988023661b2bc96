// Hosts: a machine becomes one, the list that changes in place, what can be done to a host, the
// agents on its machine, hostile text, roles.
import assert from 'node:assert/strict';
import { VERSION } from '../sandbox/host.mjs';
import { signInTo } from './chromium.mjs';
import { beforeNextPatch, choose, editResponses, look, OFFLINE_SOON, open, press, rejected, RESTART_ERRORS, summary, uidOf, unfold } from './steps.mjs';

const rowOf = (page, name) => page.locator(`tr[data-key="${name}"]`);
const joinToken = async (page) => /mst_join_\w+/.exec(await page.getByRole('region', { name: 'join command' }).innerText())[0];
const HOSTILE = `'><img src=x onerror="document.title='owned'">\u202egnp`;

export const hostCases = [
  ['a machine becomes a host: one command, shown once, and a list that is ticked off', async (page, server) => {
    await signInTo(page, server, '/hosts');
    await summary(page, 'No hosts yet');
    await look(page, 'hosts without a host');
    await page.getByLabel('Name').fill('web-1');
    await page.getByLabel('Expires in').selectOption('7 days');
    await page.getByText('muster hosts add web-1 --expires 7d').waitFor();
    await open(page, '/hosts/add');
    await page.getByLabel('Name').fill('Web 1');
    await rejected(page, 422, () => page.getByRole('button', { name: 'Generate join command' }).click());
    await page.getByLabel('Name').fill('web-1');
    await page.getByLabel('Expires in').selectOption('7 days');
    await page.getByRole('button', { name: 'Generate join command' }).click();
    const command = await page.getByRole('region', { name: 'join command' }).innerText();
    assert.match(command, /curl .*mst_join_[0-9a-f]{64}/);
    await page.getByRole('row', { name: /^1 waiting, expires in [67] d web-1/ }).waitFor();
    const done = (amount) => page.waitForFunction((wanted) => document.querySelectorAll('li.done').length === wanted, amount);
    await done(0);
    const host = await server.joinHost({ name: 'web-1', engine: null, stalled: true }, await joinToken(page));
    await page.getByText('joined as web-1').waitFor();
    await host.connect(server.server);
    await page.getByText(`connected from 127.0.0.1, agent ${VERSION}`).waitFor();
    await page.getByText('container engine not detected, install or start Docker').waitFor();
    await done(2);
    host.update({ engine: '29.1.3' });
    await page.getByText('engine 29.1.3 available').waitFor();
    host.update({ stalled: false });
    await done(4);
    await look(page, 'a host that is ready');
    await page.getByRole('status').getByRole('link', { name: 'web-1' }).click();
    await page.getByRole('heading', { level: 1, name: 'web-1' }).waitFor();
    await page.goBack();
    await page.getByRole('button', { name: 'Generate join command' }).waitFor();
    assert.equal(await page.getByText('mst_join_').count(), 0);
  }, { empty: true, refusals: [422] }],

  ['the first machine that becomes a host leaves its command and list where they are', async (page, server) => {
    await signInTo(page, server, '/hosts');
    await summary(page, 'No hosts yet');
    await page.getByLabel('Name').fill('web-1');
    await page.getByRole('button', { name: 'Generate join command' }).click();
    await page.getByText('Waiting for the machine.').waitFor();
    await server.joinHost({ name: 'web-1' }, await joinToken(page));
    await rowOf(page, 'web-1').waitFor();
    await page.getByText('joined as web-1').waitFor();
    await page.getByText('This single-use command has been used').click();
    assert.match(await page.getByRole('region', { name: 'join command' }).innerText(), /mst_join_/);
    await look(page, 'the first host');
  }, { empty: true }],

  ['a join token is taken back, and the list that waits for it says so', async (page, server) => {
    await signInTo(page, server, '/hosts/add');
    await page.getByRole('button', { name: 'Generate join command' }).click();
    await page.getByText('Waiting for the machine.').waitFor();
    await page.getByRole('button', { name: 'Revoke join token 4' }).click();
    await page.getByRole('button', { name: 'Revoke token' }).click();
    await page.getByRole('cell', { name: 'revoked' }).waitFor();
    await server.api('PATCH', '/hosts/eu-1', { labels: {} });
    await page.getByText('The join command was revoked.').waitFor();
  }],

  ['the list of hosts says what is true, changes in place, and keeps its filter in the address', async (page, server) => {
    await server.api('PATCH', '/hosts/eu-2', { mode: 'cordoned' });
    await signInTo(page, server, '/hosts');
    await summary(page, '2 of 3 hosts are online; 2 need attention.');
    assert.match(await rowOf(page, 'eu-2').textContent(), /online.*cordoned.*port 8080\/tcp is in use.*1 of 2.*94 %.*1\.0 GiB free/s);
    await rowOf(page, 'eu-2').evaluate((row) => (row.dataset.same = 'yes'));
    server.disconnectHost('eu-2');
    await server.restart();
    await rowOf(page, 'eu-2').getByText('offline', { exact: true }).waitFor();
    assert.equal(await rowOf(page, 'eu-2').getAttribute('data-same'), 'yes');
    await summary(page, '1 of 3 hosts is online; 2 need attention.');
    await page.keyboard.press('/');
    await page.keyboard.type('zone=');
    await page.waitForURL(/q=zone/);
    await page.getByText('2 of 3 hosts.').waitFor();
    await page.getByLabel('Show').selectOption('needs you');
    await rowOf(page, 'eu-1').waitFor({ state: 'detached' });
    await page.reload();
    await rowOf(page, 'eu-2').waitFor();
    assert.equal(await page.locator('tbody tr').count(), 1);
    await page.getByText('CLI and API').click();
    await page.getByText('muster hosts list').waitFor();
  }, { refusals: RESTART_ERRORS, flags: OFFLINE_SOON }],

  ['keys lead to the hosts and over their rows, and Esc back', async (page, server) => {
    await signInTo(page, server, '/agents');
    await page.locator('[data-row]').first().waitFor();
    await page.keyboard.press('g');
    await page.keyboard.press('h');
    await page.waitForURL(/\/hosts$/);
    await rowOf(page, 'edge-7').waitFor();
    await page.keyboard.press('ArrowDown');
    await page.keyboard.press('ArrowDown');
    await page.keyboard.press('Enter');
    await page.waitForURL(/\/hosts\/eu-1$/);
    await page.getByRole('heading', { level: 1, name: 'eu-1' }).waitFor();
    await page.keyboard.press('Escape');
    await page.waitForURL(/\/hosts$/);
  }],

  ['a host is labelled, renamed and cordoned; what somebody else changed meanwhile is said', async (page, server) => {
    await signInTo(page, server, '/hosts/eu-1');
    await page.getByText('4 of 4 replicas ready; 1 agent on it needs attention.').waitFor();
    await page.getByRole('button', { name: 'Edit labels' }).click();
    await page.getByLabel('One key=value per line').fill('zone=a\ndisk=ssd');
    await page.getByRole('dialog').getByText('muster hosts set eu-1 -l disk=ssd').waitFor();
    await page.getByRole('button', { name: 'Save labels of eu-1' }).click();
    await page.getByRole('link', { name: 'disk=ssd' }).waitFor();
    await page.getByRole('button', { name: 'Cordon' }).click();
    await page.getByText('Its 4 replicas keep running until they are deployed elsewhere.').waitFor();
    await beforeNextPatch(page, () => server.api('PATCH', '/hosts/eu-1', { labels: { zone: 'a', rack: '7' } }));
    await page.getByRole('button', { name: 'Cordon eu-1' }).click();
    await page.getByText('Action failed: modified by another user').waitFor();
    await page.getByRole('link', { name: 'rack=7' }).waitFor();
    await page.getByRole('button', { name: 'Cordon eu-1' }).click();
    await page.getByRole('button', { name: 'Uncordon', exact: true }).waitFor();
    await choose(page, 'Rename');
    await page.getByRole('dialog').getByLabel('Name').fill('EU');
    await page.getByText('lowercase letters and digits').waitFor();
    await page.getByRole('dialog').getByLabel('Name').fill('frankfurt-1');
    await page.getByRole('button', { name: 'Rename eu-1' }).click();
    await page.waitForURL(/\/hosts\/frankfurt-1$/);
    await page.getByRole('heading', { level: 1, name: 'frankfurt-1' }).waitFor();
  }, { refusals: [412] }],

  ['a host is removed with its name, once nothing is meant to run there', async (page, server) => {
    await signInTo(page, server, '/hosts/edge-7');
    await press(page, 'More actions');
    await page.getByText('1 replica is scheduled here').waitFor();
    assert.equal(await page.getByRole('button', { name: 'Remove host' }).isDisabled(), true);
    await page.getByRole('link', { name: 'Replace host' }).click();
    await page.getByText('muster hosts add --replace edge-7').waitFor();
    await open(page, '/hosts/edge-7');
    await server.api('DELETE', '/projects/meter?volumes=true');
    await choose(page, 'Remove host');
    await page.getByText('its containers are left in place').waitFor();
    await page.getByLabel('Type edge-7 to confirm').fill('edge-7');
    await rejected(page, 409, () => press(page, 'Remove edge-7'));
    await page.getByLabel('Force').check();
    await press(page, 'Remove edge-7');
    await page.waitForURL(/\/hosts$/);
    await summary(page, 'All 2 hosts are online; 1 needs attention.');
    await open(page, '/hosts/edge-7');
    await page.getByRole('heading', { name: 'Host not found' }).waitFor();
    await open(page, '/activity?object=host');
    await page.getByTitle('host.remove').waitFor();
    // A host that counts as offline needs no force, so it must not become so during the case.
  }, { refusals: [404, 409], flags: ['--host-offline-after', '600s'] }],

  ['what is wrong with a host is all in one place, and figures of one that is away say so', async (page, server) => {
    await signInTo(page, server, '/hosts/eu-2');
    const wrong = page.locator('main').getByRole('status');
    const { problems } = await server.api('GET', '/hosts/eu-2');
    assert.equal(problems.length, 3, 'the port, the disk and the replica');
    for (const text of [...problems, 'desired state not applied yet']) {
      await wrong.getByText(text).first().waitFor();
      assert.equal(await wrong.getByText(text).count(), 1, text);
    }
    await open(page, '/hosts');
    await rowOf(page, 'edge-7').getByTitle(/^Disk: .*, last known$/).waitFor();
    await page.setViewportSize({ width: 360, height: 740 });
    await page.getByText(/free last known/).first().waitFor();
    await page.getByRole('link', { name: 'and 1 more' }).waitFor();
    await open(page, '/hosts/add');
    await page.getByRole('columnheader', { name: 'ID' }).waitFor();
    assert.equal(await page.getByRole('columnheader', { name: 'Actions' }).count(), 0);
  }],

  ['an agent and the host whose machine it is on lead to each other', async (page, server) => {
    await signInTo(page, server, '/hosts/eu-1');
    await page.getByRole('link', { name: 'otelcol-node' }).click();
    await page.waitForURL(new RegExp(uidOf(3)));
    await page.getByText('Runs on host').waitFor();
    await page.getByRole('link', { name: 'eu-1' }).click();
    await page.getByRole('link', { name: 'View in the agent list' }).click();
    await summary(page, '1 of 10 agents matches.');
  }],

  ['s38 what a hostile host says is shown as text and does nothing', async (page, server) => {
    // Injected after the server, which would already have replaced control characters.
    await editResponses(page, /\/api\/v1\/hosts(\/eu-2)?$/, (body) => {
      for (const host of body.items ?? [body]) Object.assign(host, { problems: [HOSTILE], os: HOSTILE, engine: HOSTILE, agent_version: HOSTILE, machine_id: HOSTILE });
    });
    await signInTo(page, server, '/hosts');
    await rowOf(page, 'eu-2').getByText(`'><img src=x onerror="document.title='owned'">`).last().waitFor();
    await rowOf(page, 'eu-2').getByRole('link').first().click();
    await page.getByRole('heading', { name: 'Details' }).waitFor();
    assert.equal(await page.locator('main img, main script, main b, main i').count(), 0);
    assert.notEqual(await page.title(), 'owned');
    assert.equal(await page.evaluate(() => document.body.textContent.includes('\u202e')), false);
    await look(page, 'a hostile host');
  }, { refusals: [400] }],

  ['a viewer sees hosts and changes nothing', async (page, server) => {
    await signInTo(page, server, '/hosts', 'viewer');
    await rowOf(page, 'eu-1').waitFor();
    assert.equal(await page.getByRole('button', { name: 'Add host' }).isDisabled(), true);
    await open(page, '/hosts/eu-1');
    await page.getByRole('heading', { name: 'Details' }).waitFor();
    await unfold(page, 'Allowed host paths');
    for (const name of ['Cordon', 'Edit labels', 'Edit paths']) assert.equal(await page.getByRole('button', { name }).isDisabled(), true, name);
    await look(page, 'a host as a viewer sees it');
    await open(page, '/hosts/add');
    await page.getByRole('cell', { name: 'used' }).first().waitFor();
    assert.equal(await page.getByRole('button', { name: 'Generate join command' }).isDisabled(), true);
  }],
];

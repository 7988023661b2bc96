// Agents and their configurations: filters, columns, views, export, labels for one and many,
// bulk assignment, and on an agent's page drift, the difference, pinning and taking over what it runs.
import assert from 'node:assert/strict';
import { signInTo } from './chromium.mjs';
import { choose, downloaded, look, rowOf, signedIn, summary, uidOf, unfold } from './steps.mjs';

const saved = (page, button) => downloaded(page, () => choose(page, button));

export const agentCases = [
  ['a problem that several agents share opens the list of only those agents', async (page, server) => {
    for (const worker of server.workers.slice(0, 2)) worker.update({ healthy: false });
    await signInTo(page, server, '/');
    await page.getByRole('region', { name: 'Needs attention' }).getByRole('link', { name: /^2 .*unhealthy/ }).click();
    await summary(page, '2 of 3 agents match.');
  }, { empty: true, workers: 3 }],

  ['agents are filtered by where they stand, columns are chosen, and the export is what is seen', async (page, server) => {
    await signedIn(page, server);
    await page.locator('label', { hasText: 'Config' }).locator('select').selectOption('failed');
    await page.waitForURL(/config_state=failed/);
    await summary(page, '1 of 10 agents matches.');
    await rowOf(page, 4).getByText('batch 2').waitFor();
    await choose(page, 'Columns');
    await page.getByLabel('Reason').check();
    await page.getByLabel('Version').uncheck();
    await look(page, 'the columns');
    await page.keyboard.press('Escape');
    await page.waitForURL(/columns=state%2Cname%2Chost%2Clabels%2Chealth%2Cconfig%2Creason%2Clast_seen/);
    const csv = await saved(page, 'Export CSV');
    assert.match(csv, /^state,name,host,labels,health,config,reason,last_seen\r\nconnected,otelcol-batch,host-04[^\r]*,env=staging,failed,failed,Agent exited unexpectedly/);
    assert.equal(csv.split('\r\n').length, 3);
    assert.equal(JSON.parse(await saved(page, 'Export JSON'))[0].labels.env, 'staging');
    await page.goto(`${server.url}/agents?config=node`);
    await summary(page, '3 of 10 agents match.');
    await page.getByRole('button', { name: 'Show agents with any configuration' }).click();
    await summary(page, /^10 agents/);
  }],

  ['on a small screen nothing is dropped: what has no column is told in a second line, also a column that was asked for', async (page, server) => {
    await signedIn(page, server);
    const row = rowOf(page, 4);
    const second = row.locator('xpath=following-sibling::tr[1]');
    for (const word of ['failed', 'batch 2', 'host-04.eu.example.net', '0.149.0', 'env=staging']) await second.getByText(word).first().waitFor();
    await choose(page, 'Columns');
    await page.getByLabel('Transport').check();
    await page.keyboard.press('Escape');
    await second.getByText('Transport').waitFor();
    await second.getByText('websocket').waitFor();
    await look(page, 'agents with a second line');
    await page.setViewportSize({ width: 1600, height: 900 });
    await page.getByRole('columnheader', { name: 'Host' }).waitFor();
    assert.equal(await page.locator('tr.below').count(), 0);
  }, { width: 360, height: 740 }],

  ['a view is saved under a name, opened and deleted', async (page, server) => {
    await signInTo(page, server, '/agents?state=disconnected');
    await summary(page, '1 of 10 agents matches.');
    await choose(page, 'Saved views');
    await page.getByLabel('Save filters and sort order as').fill('Quiet ones');
    await page.getByRole('button', { name: 'Save view' }).click();
    await page.getByRole('link', { name: 'Quiet ones' }).waitFor();
    await look(page, 'the views');
    await page.getByRole('link', { name: 'Unhealthy in production' }).click();
    await page.waitForURL(/selector=env%3Dprod&health=unhealthy/);
    await rowOf(page, 3).waitFor();
    await choose(page, 'Saved views');
    await page.getByRole('button', { name: 'Delete the view Quiet ones' }).click();
    await page.getByRole('link', { name: 'Quiet ones' }).waitFor({ state: 'detached' });
  }],

  ['many agents are labelled at once, with the number before and the outcome after', async (page, server) => {
    await signedIn(page, server);
    await page.getByRole('checkbox', { name: 'Select otelcol-gateway' }).check();
    await page.getByRole('checkbox', { name: 'Select otelcol-batch' }).check();
    await page.getByText('2 agents selected').waitFor();
    await page.getByRole('button', { name: 'Label 2 agents' }).click();
    await page.getByLabel('Labels to set, one key=value per line').fill('env=prod');
    await look(page, 'labels for many');
    await page.getByRole('dialog').getByRole('button', { name: 'Label 2 agents' }).click();
    await page.getByText('1 agent labelled, 1 agent unchanged.').waitFor();
    await rowOf(page, 4).getByText('env=prod').waitFor();
    await page.getByRole('checkbox', { name: 'Select all rows on this page' }).check();
    await page.getByRole('button', { name: 'Select all 30 agents that match' }).waitFor({ state: 'detached' });
  }, { workers: 20 }],

  ['marked agents are assigned by a label that they are given, all that a selector matches by the selector', async (page, server) => {
    await signedIn(page, server);
    await page.getByRole('checkbox', { name: 'Select otelcol-vm' }).check();
    await page.getByRole('checkbox', { name: 'Select shop-node' }).check();
    await page.getByRole('button', { name: 'Assign a configuration to 2 agents' }).click();
    await page.getByLabel('Label, key=value').fill('group=canary');
    await page.getByRole('button', { name: 'Label 2 agents and continue' }).click();
    await page.waitForURL(/new-assignment\?selector=group%3Dcanary/);
    await page.getByLabel('Configuration').selectOption('node');
    await page.getByRole('button', { name: 'Assign to 2 agents' }).waitFor();
    await page.goto(`${server.url}/agents?selector=env%3Dprod`);
    await page.getByRole('checkbox', { name: 'Select otelcol-gateway' }).check();
    await page.getByRole('button', { name: 'Select all 2 agents that match' }).click();
    await page.getByRole('button', { name: 'Assign a configuration to 2 agents' }).click();
    await page.waitForURL(/new-assignment\?selector=env%3Dprod/);
  }],

  ['an agent shows what happened to it and who caused it, and its messages while somebody looks', async (page, server) => {
    await signInTo(page, server, `/agents/${uidOf(3)}`);
    await server.api('PATCH', '/assignments/2', { priority: 1 });
    await page.reload();
    const past = await unfold(page, 'Timeline');
    await past.getByTitle('assignment.change').waitFor();
    await past.getByText(/websocket/i).first().waitFor();
    await page.getByRole('button', { name: 'Edit labels' }).click();
    await page.getByLabel('One key=value per line').fill('env=canary');
    await page.getByRole('button', { name: /^Save labels of / }).click();
    await past.getByText(/canary/).waitFor();
    await page.getByRole('link', { name: 'Messages' }).click();
    await page.getByText('Live messages').click();
    await page.getByText('Waiting for the next message.').waitFor();
    server.agent(3).send();
    await page.getByText('a heartbeat').first().waitFor();
    server.agent(3).update();
    await page.locator('summary', { hasText: 'from agent' }).filter({ hasText: 'health' }).first().click();
    await page.getByRole('region', { name: /^message from agent of/ }).getByText('"service.name"').waitFor();
    await look(page, 'an agent with its messages');
  }],

  ['an agent shows its drift and the difference, is labelled, let go and pinned', async (page, server) => {
    await signInTo(page, server, `/agents/${uidOf(9)}`);
    await page.getByText('It has drifted from node revision 1 in 2 places.').waitFor();
    await page.getByText('receivers.hostmetrics.collection_interval').waitFor();
    await page.getByText('Diff of offered and effective config').click();
    await page.getByRole('region', { name: 'Diff of configuration.yaml' }).waitFor();
    await look(page, 'an agent that drifted');
    await page.getByRole('button', { name: 'Edit labels' }).click();
    await page.getByLabel('One key=value per line').fill('env=lab\nrack=7');
    await page.getByRole('button', { name: /^Save labels of / }).click();
    await page.getByRole('link', { name: 'rack=7' }).waitFor();
    await page.getByRole('button', { name: 'Unpin' }).click();
    await page.getByRole('button', { name: 'Unpin edge-full' }).click();
    await page.getByText('No configuration assigned.').waitFor();
    await page.getByRole('button', { name: 'Pin to a revision' }).click();
    await page.getByRole('dialog').getByLabel('Configuration').selectOption('gateway');
    await page.getByRole('button', { name: 'Pin edge-full to gateway revision 3' }).click();
    await page.getByText('gateway revision 3: running the assigned configuration.').waitFor();
    await page.getByRole('button', { name: 'Import effective config' }).click();
    await page.getByLabel('Name of the new configuration').fill('from-edge');
    await page.getByRole('button', { name: 'Create configuration from-edge' }).click();
    await page.getByRole('heading', { level: 1, name: 'from-edge' }).waitFor();
  }],
];

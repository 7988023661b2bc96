// Approval, credential rotation and revocation, restarts, custom messages and the component check.
import assert from 'node:assert/strict';
import { ALL_CAPABILITIES } from '../sandbox/agent.mjs';
import { until } from '../sandbox/server.mjs';
import { signInTo } from './chromium.mjs';
import { confirm, look, open, press, rowOf, summary, uidOf } from './steps.mjs';

const region = (page, name) => page.getByRole('region', { name, exact: true });

async function approval(page, server) {
  await server.api('POST', '/configs', { name: 'base', message: 'First', files: [{ name: 'a.yaml', body: 'a: 1\n' }] });
  await server.api('POST', '/assignments', { config: 'base', selector: '', batch_percent: 100 });
  await signInTo(page, server, '/certificates');
  await press(page, 'Edit policy');
  await page.getByLabel('Require approval').check();
  await confirm(page, 'Save policy');
  const agent = await server.addAgent({ n: 1, name: 'edge' });
  await server.addAgent({ n: 2, name: 'unknown' });
  await summary(page, '2 agents pending approval');
  await open(page, '/');
  await page.getByRole('link', { name: /^2 agents are waiting for approval/ }).click();
  await press(page, 'Approve edge');
  await look(page, 'the approval dialog');
  assert.deepEqual(agent.state.files, {});
  await confirm(page, 'Approve');
  await until('the approved agent to be configured', () => agent.state.files['a.yaml']);
  await press(page, 'Reject unknown');
  await confirm(page, 'Reject');
  await page.getByText('No agents are waiting.').waitFor();

  await press(page, 'Add rule');
  await page.getByLabel('Name').fill('gateways');
  await page.getByRole('combobox', { name: 'Agent selector' }).fill('service.name=gateway');
  await confirm(page, 'Save rule');
  await server.addAgent({ n: 3, name: 'gateway' });
  await region(page, 'Agent credentials').getByRole('row', { name: /^gateway.*approved.*gateways/ }).waitFor();
  await press(page, 'Remove gateways');
  await confirm(page, 'Remove rule');
  await page.getByText('No rules').waitFor();
  await page.getByRole('combobox', { name: 'State' }).selectOption('rejected');
  await page.getByRole('button', { name: 'Reset unknown' }).waitFor();
}

async function rotation(page, server) {
  await server.api('PATCH', '/trust/policy', { issue: 'certificate' });
  const [online, offline] = await Promise.all([1, 2].map((n) => server.addAgent({ n, name: `edge-${n}`, capabilities: ALL_CAPABILITIES })));
  await signInTo(page, server, '/certificates');
  await summary(page, '2 with an issued credential');
  const before = online.state.cert;
  offline.close();
  await press(page, 'Rotate credentials');
  await confirm(page, 'Rotate for 2 agents');
  await page.getByText('1 of 2 agents still on the old credential').waitFor();
  assert.notEqual(online.state.cert, before);
  await page.getByRole('link', { name: 'Show these agents' }).click();
  await rowOf(page, 2).getByText('being rotated out').waitFor();
  await look(page, 'a rotation in progress');
  await offline.connect(server.server);
  await page.getByText('Rotation in progress').waitFor({ state: 'detached' });

  await press(page, 'Rotate CA');
  await confirm(page, 'Rotate');
  await page.getByRole('row', { name: /previous 0 / }).getByRole('button', { name: 'Retire' }).click();
  await confirm(page, 'Retire');
  await region(page, 'Client CAs').getByText('previous').waitFor({ state: 'detached' });

  await open(page, `/agents/${uidOf(1)}`);
  await press(page, 'Revoke edge-1');
  await confirm(page, 'Revoke');
  await region(page, 'Trust').getByText('revoked').waitFor();
  await page.getByText(/^Disconnected;/).waitFor();
}

async function commands(page, server) {
  await signInTo(page, server, `/agents/${uidOf(9)}?tab=details`);
  await region(page, 'Available components').getByText('hostmetrics').waitFor();
  await press(page, 'Restart');
  await confirm(page, 'Restart agent');
  await page.getByText(/^The agent restarted/).waitFor();
  await page.getByRole('link', { name: 'Messages' }).click();
  await press(page, 'Send message');
  await page.getByLabel('Message type').fill('ping');
  await page.getByLabel('Payload').fill('<b>héllo</b>');
  await confirm(page, 'Send');
  const reply = page.locator('details', { hasText: 'Received net.example.echo ping' });
  await reply.locator('summary').click();
  await reply.getByText('<b>héllo</b>').waitFor();
  await open(page, `/agents/${uidOf(2)}`);
  await page.getByText('The agent does not accept restart commands.').waitFor();
}

async function missingComponents(page, server) {
  const body = 'receivers:\n  kafka:\nexporters:\n  debug:\nservice:\n  pipelines:\n    logs: {receivers: [kafka], exporters: [debug]}\n';
  await server.api('POST', '/configs/gateway/revisions', { message: 'Read from Kafka', files: [{ name: 'collector.yaml', body }] });
  await signInTo(page, server, '/new-assignment?config=gateway&selector=service.name%3Dotelcol-gateway&priority=1');
  await page.getByText('Missing components on 1 agent').waitFor();
  await page.getByText('lacks receivers/kafka').waitFor();
  await open(page, '/assignments/1?roll=4');
  await page.getByRole('dialog').getByText('lacks receivers/kafka').waitFor();
}

export const trustCases = [
  ['trust: an agent gets its configuration only after approval, by an operator or a rule', approval, { empty: true }],
  ['trust: client certificates and their CA are rotated, and revocation disconnects the agent', rotation, { empty: true, tls: true }],
  ['trust: an agent is restarted and answers a custom message', commands],
  ['trust: the preview names agents that lack a component', missingComponents],
];

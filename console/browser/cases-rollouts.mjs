// Staged rollouts, their timeline, and pipeline graphs.
import assert from 'node:assert/strict';
import { signInTo } from './chromium.mjs';
import { choose, confirm, look, open, press, summary, uidOf, unfold, write } from './steps.mjs';

async function lateFailure(page, server) {
  await server.api('POST', '/assignments', { config: 'node', revision: 1, selector: 'tier=worker', batch_percent: 100 });
  await server.waitFor('/assignments/5', ({ settled_revision }) => settled_revision === 1);
  const revisionOf = (agent) => (Object.values(agent.state.files).join().includes('10s') ? 2 : 1);
  await signInTo(page, server, '/assignments/5?roll=2');
  assert.equal(await page.getByLabel('On failure').inputValue(), 'rollback');
  await page.getByLabel('Batch size').fill('10');
  await page.getByLabel('Soak time').fill('600');
  await confirm(page, 'Roll out to 20 agents');
  await page.getByText(/Stage 1 is soaking, \d+ min left/).waitFor();
  const updated = server.workers.filter((agent) => revisionOf(agent) === 2);
  assert.equal(updated.length, 2);

  updated[0].beforeOffer = () => (updated[0].state.healthy = true);
  updated[0].update({ healthy: false });
  await summary(page, 'node revision 2 was rolled back.');
  await page.getByText(/^Rolled back automatically.*: an agent became unhealthy\.$/).waitFor();
  await page.getByText('2 agents returned to the previous revision.').waitFor();
  await page.getByRole('img', { name: 'Agents over time, peak 2' }).locator('canvas').waitFor();
  assert.deepEqual(updated.map(revisionOf), [1, 1]);
  await look(page, 'a rollout that was rolled back');
}

async function approval(page, server) {
  await signInTo(page, server, '/new-assignment?config=node&selector=tier%3Dworker&soak_seconds=0');
  await page.getByText('Stages, canary, approval and gates').click();
  await page.getByLabel('Growing stages (%)').fill('50, 10');
  await page.getByText('Could not load the preview').waitFor();
  await page.getByLabel('Growing stages (%)').fill('10, 50');
  await page.getByLabel('Manual approval').selectOption('first');
  await summary(page, 'in stages of 2, 8 and 10.');
  await look(page, 'the rollout options');
  await press(page, 'Assign to 20 agents');
  await page.getByText('Stage 1 has passed its gates and awaits approval.').waitFor();
  await summary(page, '2 of 20 agents applied');
  await press(page, 'Approve next stage');
  await confirm(page, 'Approve');
  await summary(page, 'node revision 2 is assigned. 20 of 20 agents applied.');
  await (await unfold(page, 'History')).getByTitle('assignment.approve').waitFor();
}

async function graphs(page, server) {
  const component = (id) => page.getByRole('group', { name: 'Pipeline graph' }).getByRole('listitem').filter({ has: page.getByText(id, { exact: true }) });
  await signInTo(page, server, `/agents/${uidOf(3)}`);
  await component('otlphttp').getByText('429 Too Many Requests').waitFor();
  await component('hostmetrics').getByText('healthy', { exact: true }).waitFor();

  await open(page, '/configs/node/edit');
  await page.getByText('No changes yet.').waitFor();
  await write(page, 'receivers: {hostmetrics: {}}\nexporters: {debug: {}}\nservice: {pipelines: {metrics: {receivers: [hostmetrics], exporters: [debug]}}}\n');
  await press(page, 'Save as revision 3');
  await page.getByRole('link', { name: 'Roll out revision 3' }).waitFor();
  await open(page, '/configs/node/revisions/3');
  for (const [id, change] of [['hostmetrics', 'changed'], ['debug', 'added'], ['otlphttp', 'removed']]) await component(id).getByText(change).waitFor();
  await look(page, 'the changes in a graph');
}

async function layer(page, server) {
  const body = 'exporters:\n  otlphttp/backend:\n    endpoint: https://${var:region}.example.net\n';
  await server.api('POST', '/configs', { name: 'regional', files: [{ name: 'collector.yaml', body }] });
  await signInTo(page, server, '/new-assignment?config=regional&selector=region%3Deu&batch=100');
  await page.getByLabel('Add as a layer').check();
  await page.getByText('1 conflict between layers').waitFor();
  await press(page, 'Assign to 1 agent');
  await summary(page, '1 of 1 agent applied.');
  await page.getByText("Gates watch the agent's health").waitFor();
  const assignment = new URL(page.url()).pathname;
  await open(page, `/agents/${uidOf(1)}`);
  await page.getByRole('link', { name: 'Offered configuration' }).click();
  await page.getByText(/Layer regional revision 1/).waitFor();
  await page.getByText('region (label)').waitFor();
  await page.getByRole('region', { name: 'Offered files' }).getByText('https://eu.example.net').waitFor();
  await look(page, 'an offered configuration with a layer');
  await open(page, assignment);
  await choose(page, 'Delete');
  await confirm(page, 'Clear layer on 1 agent');
  await server.waitFor(`/agents/${uidOf(1)}/config/rendered`, ({ parts }) => parts.every((part) => !part.layer || part.revision === null));
}

export const rolloutCases = [
  ['a layer is previewed with its conflicts, shown on the agent with its variables, and cleared', layer],
  ['staged: a failure during the soak rolls the first stage back, because rollback is preselected', lateFailure, { workers: 20 }],
  ['staged: growing stages are previewed, and wait for approval', approval, { workers: 20, refusals: [422] }],
  ["staged: the pipeline graph shows an agent's health and a revision's changes", graphs],
];

// Assignments: whom one reaches before it is made, a rollout that moves by itself, one that
// stops at the first fault, and every way on from there.
import assert from 'node:assert/strict';
import { onNthOffer } from '../sandbox/sample-fleet.mjs';
import { signInTo } from './chromium.mjs';
import { beforeNextPatch, choose, look, open, pauseWithoutSoak, rejected, summary, unfold, write } from './steps.mjs';

const compose = '/new-assignment?config=node&selector=tier%3Dworker&soak_seconds=0&on_failure=pause';

async function selectorIsKept(page, server) {
  const selector = page.getByRole('combobox', { name: 'Agent selector' });
  await signInTo(page, server, '/new-assignment?config=node');
  await page.getByText('An empty selector matches every agent.').waitFor();
  await selector.fill('env=prod');
  for (let presses = 0; presses < 2; presses++) await selector.press('Escape');
  assert.equal(await selector.inputValue(), 'env=prod');

  await open(page, '/assignments/1');
  await choose(page, 'Edit');
  await selector.fill('');
  await page.getByRole('button', { name: 'Assign to every agent' }).waitFor();
  await page.getByLabel('Priority').press('Escape');
  await page.getByText('To leave without saving, select Close.').waitFor();
  await page.getByRole('button', { name: 'Close' }).click();
  await page.locator('dialog').waitFor({ state: 'detached' });
  assert.equal(new URL(page.url()).pathname, '/assignments/1');
}

export const assignmentCases = [
  ['Escape keeps a selector, and an empty one says that it means every agent', selectorIsKept],
  ['whom an assignment reaches is known before the button, which says it; then it rolls out by itself', async (page, server) => {
    await signInTo(page, server, '/assignments');
    await summary(page, '4 rollouts: 2 with problems.');
    await page.getByRole('button', { name: 'Assign a configuration' }).click();
    await page.getByLabel('Configuration').selectOption('node');
    await page.getByText('An empty selector matches every agent.').waitFor();
    await page.getByText(/rollout 1\b/).waitFor();
    await page.getByText('the supervisor restarts its Collector').waitFor();
    await page.getByText('No assigned configuration is replaced.').waitFor();
    const box = page.getByRole('combobox', { name: 'Agent selector' });
    await box.fill('ti');
    await page.getByRole('option', { name: 'tier' }).waitFor();
    await box.press('ArrowDown');
    await box.press('Enter');
    await page.getByRole('option', { name: 'tier=worker' }).click();
    assert.equal(await box.inputValue(), 'tier=worker');
    await summary(page, '20 of 20 agents that match would get node revision 2, in 10 batches of 2.');
    await page.getByText(/^Health gate: covers 20 of 20 agents/).waitFor();
    await page.getByText('Telemetry gate: covers no agent').waitFor();
    await page.getByLabel('Soak time').fill('0');
    await page.waitForURL(/soak_seconds=0/);
    await page.reload();
    await page.getByLabel('Batch size (% of agents)').fill('25');
    await summary(page, 'in 4 batches of 5.');
    await page.getByText('CLI and API').click();
    await page.getByText('muster rollouts create node --selector tier=worker --batch-percent 25 --soak 0s').waitFor();
    const slow = onNthOffer(server.workers, 1, { stalled: true });
    await page.getByRole('button', { name: 'Assign to 20 agents' }).click();
    await summary(page, /^In progress\./);
    (await slow).resume();
    await summary(page, 'node revision 2 is assigned. 20 of 20 agents applied.');
    await (await unfold(page, 'History')).getByTitle('assignment.create').waitFor();
  }, { workers: 20 }],

  ['the first failure pauses a rollout: its reason is shown, it resumes, and another revision replaces it', async (page, server) => {
    const failing = onNthOffer(server.workers, 3, { error: 'cannot bind 0.0.0.0:4317: address already in use' });
    await signInTo(page, server, compose);
    await page.getByRole('button', { name: 'Assign to 20 agents' }).click();
    await page.getByText(/^Paused automatically.*: 1 agent failed\.$/).waitFor();
    await page.getByText(/^batch \d+ of 10$/).waitFor();
    await page.getByRole('heading', { name: 'Failures' }).waitFor();
    await page.getByText('cannot bind 0.0.0.0:4317: address already in use').first().waitFor();
    await look(page, 'a paused rollout');
    await page.getByRole('button', { name: /^Resume for 1\d agents/ }).click();
    await page.getByText('only new failures pause it again').waitFor();
    await look(page, 'the question before resuming');
    await page.getByRole('dialog').getByRole('button', { name: /^Resume for/ }).click();
    await summary(page, 'node revision 2 is assigned. 19 of 20 agents applied, 1 failed.');
    await page.getByLabel('State').selectOption('failed');
    await page.waitForURL(/state=failed/);
    await page.getByRole('button', { name: 'Roll out another revision' }).click();
    await page.getByLabel('Batch size').fill('100');
    await pauseWithoutSoak(page);
    await page.getByText('20 agents will receive revision 1, all at once').waitFor();
    (await failing).state.error = null;
    await page.getByRole('button', { name: 'Roll out to 20 agents' }).click();
    await summary(page, 'node revision 1 is assigned. 20 of 20 agents applied.');
    await (await unfold(page, 'History')).getByTitle('assignment.set-revision').first().waitFor();
  }, { workers: 20 }],

  ['an operator pauses with a reason, and aborts; who has it keeps it', async (page, server) => {
    onNthOffer(server.workers, 1, { stalled: true });
    await signInTo(page, server, compose);
    await page.getByRole('button', { name: 'Assign to 20 agents' }).click();
    await page.getByRole('button', { name: 'Pause' }).click();
    await page.getByLabel('Reason for the audit log').fill('waiting for the shop to close');
    await page.getByRole('dialog').getByRole('button', { name: 'Pause' }).click();
    await page.getByText(/^Paused by an operator/).waitFor();
    await page.getByText('waiting for the shop to close').first().waitFor();
    await page.getByRole('button', { name: 'Abort' }).click();
    await page.getByText('No more agents will receive revision 2.').waitFor();
    await page.getByRole('dialog').getByRole('button', { name: /^Abort/ }).click();
    await summary(page, /^Aborted\./);
    await choose(page, 'Delete');
    await page.getByText('Clear it: agents are offered an empty configuration.').waitFor();
    await page.getByRole('button', { name: 'Delete rollout' }).click();
    await summary(page, '4 rollouts: 2 with problems.');
  }, { workers: 20 }],

  ['health that is lost pauses a rollout', async (page, server) => {
    const unhealthy = onNthOffer(server.workers, 1, { healthy: false });
    await signInTo(page, server, compose);
    await page.getByRole('button', { name: 'Assign to 20 agents' }).click();
    await page.getByText(/^Paused automatically.*: an agent became unhealthy\.$/).waitFor();
    const { name, host } = (await unhealthy).state;
    await page.getByRole('link', { name: `${name} on ${host}` }).click();
    await page.getByRole('heading', { level: 1, name }).waitFor();
  }, { workers: 20 }],

  ['a new revision is rolled out from its configuration, and a change is refused when somebody else was first', async (page, server) => {
    await signInTo(page, server, '/configs/gateway/edit');
    await page.getByText('No changes yet.').waitFor();
    await write(page, 'receivers:\n  otlp:\n');
    await page.getByText('No problems found.').waitFor();
    await page.getByRole('button', { name: 'Save and roll out' }).click();
    await page.getByRole('dialog', { name: 'Roll out another revision?' }).waitFor();
    await page.getByLabel('Soak time').fill('0');
    await page.getByRole('button', { name: 'Roll out to 1 agent' }).click();
    await summary(page, 'gateway revision 4 is assigned. 1 of 1 agent applied.');
    assert.doesNotMatch(await page.getByRole('region', { name: 'Details' }).innerText(), /Priority|Batch|stage/);
    await choose(page, 'Edit');
    await page.getByLabel('Priority').fill('5');
    await beforeNextPatch(page, () => server.api('PATCH', '/assignments/1', { priority: 1 }, 'operator'));
    await page.getByRole('button', { name: 'Save rollout' }).click();
    await page.getByText('Action failed: modified by another user').waitFor();
  }, { refusals: [412] }],

  ['a selector that cannot be read is told at its box', async (page, server) => {
    await rejected(page, 422, () => signInTo(page, server, '/new-assignment?config=node&selector=a%20b%20c'));
    await page.getByText(/^Invalid selector: /).waitFor();
    await page.getByRole('button', { name: 'Assign' }).and(page.locator(':disabled')).waitFor();
  }, { refusals: [422] }],
];

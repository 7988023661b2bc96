// Configurations: read, write with problems in place, a draft that survives, two people who
// save at once, files, roles.
import assert from 'node:assert/strict';
import { signInTo } from './chromium.mjs';
import { choose, follow, look, open, press, summary, uidOf, write } from './steps.mjs';

const BASE = 'receivers:\n  otlp:\nexporters:\n  debug:\nservice:\n  pipelines:\n    traces:\n      receivers: [otlp]\n      exporters: [debug]\n';

async function nodeSettings(page, server) {
  const cursorLine = () => page.locator('.cm-activeLine');
  await signInTo(page, server, `/agents/${uidOf(1)}`);
  await page.getByRole('button', { name: 'Settings of processor memory_limiter' }).first().click();
  const dialog = page.getByRole('dialog', { name: 'Settings of processor memory_limiter' });
  await dialog.getByText('limit_mib').waitFor();
  await look(page, "a component's settings");
  await follow(dialog, 'Edit in gateway');
  await cursorLine().getByText('memory_limiter').waitFor();
  // Anywhere on the node, not only on its name.
  await page.getByRole('group', { name: 'Pipeline graph' }).getByRole('listitem').filter({ hasText: 'otlphttp/backend' }).click({ position: { x: 12, y: 12 } });
  await cursorLine().getByText('otlphttp/backend').waitFor();

  await open(page, '/configs/gateway/revisions/1');
  await press(page, 'Settings of receiver otlp');
  await page.getByRole('dialog').getByText('protocols').waitFor();
  assert.equal(await page.getByRole('dialog').getByRole('link').count(), 0, 'the editor does not open an old revision');
}

export const configCases = [
  ['a node of a pipeline opens its settings, and leads to them in the editor', nodeSettings],
  ['the list leads to a configuration, its history and what a revision changed', async (page, server) => {
    await signInTo(page, server, '/configs');
    await summary(page, '4 configurations.');
    await page.getByRole('link', { name: 'gateway' }).click();
    await page.getByText(/Revision 3 is the latest, saved by operator .*\. 1 agent runs it\./).waitFor();
    await page.getByText('1 in sync').waitFor();
    await page.getByRole('link', { name: 'revision 2' }).click();
    await page.getByRole('heading', { name: 'gateway revision 2' }).waitFor();
    await page.getByText('limit_mib: 512 → 1024').waitFor();
    await page.getByText('limit_mib: 1024').first().waitFor();
    await page.getByLabel('Compare with').selectOption('3');
    await page.getByText('exporter debug removed').waitFor();
  }],

  ['what is wrong is shown at its place while it is written, and a draft survives a reload', async (page, server) => {
    await signInTo(page, server, '/configs/gateway/edit');
    await page.getByRole('heading', { name: 'Editing revision 4 of gateway' }).waitFor();
    await page.getByText('No changes yet.').waitFor();
    await write(page, 'receivers:\n  otlp: [1\nexporters:\n');
    await page.getByText(/1 error\. A revision with errors cannot be saved/).waitFor();
    await page.locator('.problem.error').first().waitFor();
    await page.getByRole('button', { name: 'Save as revision 4' }).and(page.locator(':disabled')).waitFor();
    await page.getByLabel('Revision message').fill('half done');
    await page.getByText(/Draft kept in this browser/).waitFor();
    await page.reload();
    await page.getByText(/Restored your draft from .*/).waitFor();
    await page.getByText('otlp: [1').first().waitFor();
    await page.getByRole('button', { name: /^error collector.yaml:\d/ }).click();
    await write(page, BASE.replace('exporters: [debug]', 'exporters: [debug, elsewhere]'));
    await page.getByText('1 warning. Warnings do not block saving.').waitFor();
    await page.locator('.problem.warning', { hasText: 'elsewhere' }).first().waitFor();
    await write(page, BASE);
    await page.getByText('No problems found.').waitFor();
    await page.getByRole('button', { name: 'Show changes' }).click();
    await page.getByText('exporter otlphttp/backend removed').waitFor();
    await page.getByText('1 pipeline is removed').waitFor();
    await page.getByRole('button', { name: 'Save as revision 4' }).click();
    await page.getByText('Revision 4 is the latest, saved by admin').waitFor();
    await summary(page, 'It is not rolled out. 1 agent runs revision 3.');
    await page.getByText('half done').waitFor();
    await page.getByRole('link', { name: 'Roll out revision 4' }).waitFor();
  }],

  ['two people save at once: both versions are shown and nothing is lost', async (page, server) => {
    await signInTo(page, server, '/configs/node/edit');
    await page.getByText('No changes yet.').waitFor();
    await write(page, BASE);
    await page.getByText('No problems found.').waitFor();
    await server.api('POST', '/configs/node/revisions', { message: 'Quick repair', files: [{ name: 'collector.yaml', body: `${BASE}extensions:\n  zpages:\n` }] }, 'operator');
    await page.getByRole('heading', { name: 'Revision 3 was saved by operator while you were editing revision 2.' }).waitFor();
    await page.getByText('Quick repair').waitFor();
    await page.getByText('extension zpages added').waitFor();
    await page.getByText('extension zpages removed').waitFor();
    await look(page, 'a lost update');
    await page.getByRole('button', { name: 'Keep my draft as revision 4' }).click();
    await page.getByRole('button', { name: 'Save as revision 4' }).click();
    await page.getByText('Revision 4 is the latest, saved by admin').waitFor();
    await page.getByText('Quick repair').waitFor();
  }, { refusals: [409] }],

  ['the same files are no new revision', async (page, server) => {
    await signInTo(page, server, '/configs/gateway/edit?from=1');
    await page.getByText(/Draft kept in this browser/).waitFor();
    await page.getByRole('button', { name: 'Save as revision 4' }).click();
    await page.getByText('Revision 4 is the latest, saved by admin').waitFor();
    await page.getByText('Revert to revision 1').waitFor();
  }],

  ['a new configuration with two files is written, saved, described and deleted', async (page, server) => {
    await signInTo(page, server, '/configs');
    await page.keyboard.press('g');
    await page.keyboard.press('c');
    await page.getByRole('button', { name: 'New configuration' }).click();
    await page.getByText('Enter a name.').waitFor();
    await page.getByLabel('Name', { exact: true }).fill('web');
    await write(page, BASE);
    await page.getByRole('button', { name: 'Add file' }).click();
    await page.getByLabel('File name').fill('notes.txt');
    await write(page, 'remember\n');
    await page.getByRole('button', { name: 'collector.yaml' }).click();
    await page.getByText('receivers:', { exact: true }).first().waitFor();
    await page.getByText('No problems found.').waitFor();
    // Keys that mean something elsewhere are letters here, and Esc does not lead away.
    await page.getByRole('textbox', { name: 'File contents' }).press('Escape');
    await page.getByRole('button', { name: 'Save as revision 1' }).click();
    await page.getByText('Not assigned to any agents.').waitFor();
    await page.getByText('remember').waitFor();
    await choose(page, 'Set description');
    await page.getByRole('textbox', { name: 'Description' }).fill('The shop');
    await page.getByRole('button', { name: 'Save description' }).click();
    await page.getByText('The shop').waitFor();
    await choose(page, 'Delete');
    await look(page, 'the question before deleting');
    await page.getByLabel('Type web to confirm').fill('web');
    await page.getByRole('button', { name: 'Delete web' }).click();
    await summary(page, '4 configurations.');
  }],

  ['a viewer reads configurations and is told why nothing can be changed', async (page, server) => {
    await signInTo(page, server, '/configs/gateway', 'viewer');
    await page.getByText('Requires the operator role; your role is viewer.').waitFor();
    await page.getByRole('button', { name: 'Edit' }).and(page.locator(':disabled')).waitFor();
    await page.goto(`${server.url}/configs/gateway/revisions/1`);
    await page.getByRole('button', { name: 'Edit from this revision' }).waitFor();
    assert.equal(await page.getByRole('link', { name: /^(Assign|Roll out) this revision/ }).count(), 0);
  }],
];

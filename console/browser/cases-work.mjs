// Builds, jobs, images, backups and host upgrades, on a simulated host.
import assert from 'node:assert/strict';
import { VERSION } from '../sandbox/host.mjs';
import { deploy } from '../sandbox/sample-hosts.mjs';
import { AGENT, BLOG, pushImage, SIGNATURE, startBuild } from '../sandbox/sample-work.mjs';
import { signInTo } from './chromium.mjs';
import { confirm, look, open, press, rejected, summary } from './steps.mjs';

const state = (page, word) => page.locator('hgroup').getByText(word, { exact: true }).waitFor();
const output = (page, text) => page.getByRole('region', { name: 'Output' }).getByText(text).waitFor();

async function buildsAndJobs(page, server) {
  const { tasks } = await server.addHost({ name: 'eu-1' });
  await deploy(server, 'blog', BLOG);
  await signInTo(page, server, '/builds');
  const build = await startBuild(server);
  await page.getByRole('link', { name: 'blog/api' }).click();
  for (const line of ['#1 load', '#2 <b>compile</b>']) {
    await tasks.print(build.id, `${line}\n`);
    await output(page, line);
  }
  await press(page, 'Cancel build');
  await confirm(page, 'Cancel build');
  await state(page, 'cancelled');

  await open(page, '/jobs');
  await page.getByText('30 6 29 2 *').waitFor();
  await press(page, 'Run now: blog/app/digest');
  await confirm(page, 'Run job');
  await page.waitForURL('**/tasks/*');
  const id = page.url().split('/').at(-1);
  await tasks.print(id, 'no recipients\n');
  await tasks.finish(id, { status: 'failed', exit_code: 3 });
  await output(page, 'no recipients');
  await state(page, 'failed');
  await page.getByRole('definition').getByText('3', { exact: true }).waitFor();
  await look(page, 'a failed job');
  await open(page, '/jobs');
  await summary(page, '1 job; the last run of 1 failed');
  await press(page, 'Run a command');
  await page.getByRole('dialog').getByRole('combobox').selectOption('blog/app');
  await page.getByLabel('Shell command').fill('echo "a b"');
  await confirm(page, 'Run');
  await page.getByText(`sh -c 'echo "a b"'`).waitFor();

  await pushImage(server, 'blog/theme', '2.1.0');
  await open(page, '/images');
  await page.getByRole('button', { name: /^Delete blog\/theme@/ }).click();
  await confirm(page, 'Delete image');
  await summary(page, '0 images');
}

async function backups(page, server) {
  await server.addHost({ name: 'eu-1' });
  await deploy(server, 'blog', BLOG);
  await signInTo(page, server, '/volumes');
  await summary(page, '1 volume; 1 in use without a backup');
  await press(page, 'Schedule blog/content');
  await page.getByLabel('Cron expression').fill('61 * * * *');
  await rejected(page, 422, () => press(page, 'Save schedule'));
  await look(page, 'the schedule dialog');
  await page.getByLabel('Cron expression').fill('0 3 29 2 *');
  await page.getByLabel('Daily').fill('0');
  await page.getByLabel('Consistency').selectOption('live');
  await confirm(page, 'Save schedule');
  await page.getByText('keeps last 7, 4 weekly').waitFor();

  await press(page, 'Back up blog/content');
  await confirm(page, 'Back up');
  await page.getByRole('table', { name: 'Backups' }).getByRole('row', { name: /live mode.*succeeded/ }).waitFor();
  await page.getByRole('button', { name: /^Get file of backup/ }).click();
  const { items: [{ location }] } = await server.api('GET', '/backups');
  await page.getByRole('region', { name: 'copy command' }).getByText(location).waitFor();
  await look(page, "a backup's file");
  await page.keyboard.press('Escape');
  await page.getByRole('button', { name: /^Restore blog\/content from/ }).click();
  await page.getByText('app restarts on them').waitFor();
  await look(page, 'the restore dialog');
  await confirm(page, 'Restore');
  await page.getByRole('table', { name: 'Restores' }).getByText('succeeded').waitFor();
  await page.getByRole('table', { name: 'Volumes' }).getByText('replaced', { exact: true }).waitFor();
  await press(page, 'Export backup key');
  await confirm(page, 'Show key');
  assert.match(await page.getByRole('region', { name: 'age identity' }).innerText(), /^AGE-SECRET-KEY-1/);

  await open(page, '/services/blog/app');
  await page.getByRole('table', { name: 'Volumes' }).getByText(/the last .* of writes/).waitFor();
  await page.getByRole('button', { name: /^Restore blog\/content from/ }).waitFor();
  await continuousSchedule(page, server);
}

async function continuousSchedule(page, server) {
  await deploy(server, 'crm', "{services: {db: {image: 'postgres:17', volumes: ['data:/var/lib/postgresql/data']}}, volumes: {data: {}}}");
  await open(page, '/services/crm/db');
  await page.getByRole('table', { name: 'Volumes' }).getByText('everything').waitFor();
  await press(page, 'Schedule crm/data');
  await page.getByRole('checkbox', { name: /^Continuous/ }).check();
  await confirm(page, 'Save schedule');
  await page.getByText('continuous, bases').waitFor();
  // Changing something else must not end it.
  await press(page, 'Schedule crm/data');
  await page.getByLabel('Weekly').fill('2');
  await confirm(page, 'Save schedule');
  await page.getByRole('row', { name: /continuous, bases.*2 weekly/ }).waitFor();
}

async function upgrades(page, server) {
  await server.addHost({ name: 'eu-1' });
  await server.addHost({ name: 'eu-2', upgrade: { phase: 'rolled_back', error: 'the new agent did not connect' } });
  await signInTo(page, server, '/hosts');
  await page.getByRole('link', { name: 'Upgrades' }).click();
  await press(page, 'Upgrade hosts');
  const files = [['muster', AGENT], ['muster.minisig', Buffer.from(SIGNATURE)]].map(([name, buffer]) => ({ name, buffer, mimeType: 'application/octet-stream' }));
  await page.getByLabel('Binaries').setInputFiles(files[0]);
  await page.getByText('Choose muster.minisig as well.').waitFor();
  await page.getByLabel('Binaries').setInputFiles(files);
  await page.getByText('2 hosts will be upgraded.').waitFor();
  await look(page, 'the upgrade dialog');
  await confirm(page, 'Start upgrade');
  await page.getByRole('row', { name: `eu-1 upgraded ${VERSION} → ` }).waitFor();
  await page.getByRole('row', { name: /^eu-2 rolled back.*did not connect/ }).waitFor();
}

/** Simulated hosts run no processes, so the stream is scripted. cases-lab.mjs has a real shell. */
async function terminal(page, server) {
  await server.addHost({ name: 'eu-1' });
  await deploy(server, 'blog', BLOG);
  await page.routeWebSocket('**/services/blog/app/stream', (socket) => socket.onMessage((message) => {
    const say = (event) => socket.send(JSON.stringify(event));
    if (typeof message !== 'string') return String(message) === '\x04' ? say({ type: 'exit', code: 0 }) : socket.send(Buffer.from(`\x01\x1b[38;2;255;165;0m${message}`));
    const request = JSON.parse(message);
    if (request.type === 'exec') say(request.allow_host_access ? { type: 'opened', replica: 'app-1', host: 'eu-1' } : { type: 'error', status: 428, message: 'it is privileged' });
  }));
  await signInTo(page, server, '/services/blog/app/terminal');
  await press(page, 'Open shell');
  await press(page, 'Open shell with host access');
  await summary(page, 'Connected to app-1 on eu-1.');
  // These keys are also the console's shortcuts.
  await page.keyboard.type('ga/?');
  assert.equal(await page.locator('.xterm-rows').getByText('ga/?').evaluate((span) => getComputedStyle(span).color), 'rgb(255, 165, 0)');
  await page.keyboard.press('Control+d');
  await summary(page, 'The shell exited with code 0.');
}

export const workCases = [
  ['work: the terminal asks about host access, takes every key, and draws under the content security policy', terminal, { empty: true }],
  ['work: a build streams its log and is cancelled, jobs run on demand, and an image is deleted', buildsAndJobs, { empty: true }],
  ['work: a volume is scheduled, backed up and restored', backups, { empty: true, refusals: [422] }],
  ['work: an upgrade is planned, uploaded, and reports a host that rolled back', upgrades, { empty: true }],
];

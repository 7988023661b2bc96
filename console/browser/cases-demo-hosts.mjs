// Hosts on the real binary: a machine joins with what the console made, while the console looks on; the console and the
// command line show and change the same. The machine is a request as an agent sends it, and no more.
import assert from 'node:assert/strict';
import { signInTo } from './chromium.mjs';
import { cli } from './dev-server.mjs';
import { choose, FULL, look, open, summary, unfold, write } from './steps.mjs';

/** Asks as `muster agent join` does; no agent connects after it. */
async function join(server, token, machineId) {
  const request = {
    join_token: token, machine_id: machineId, instance_id: `instance-${machineId}`, wg_public_key: 'mPGZ0cpRH1zMtkTUJZm6JYoOEDiOQdzuV0HcVJ9x8Xs=',
    facts: { hostname: 'machine', kernel: '6.12.48', arch: 'x86_64', os_release: 'Debian GNU/Linux 13 (trixie)', cpu_count: 4, memory_bytes: 8 * 2 ** 30, disk: [{ mount: '/', total_bytes: 2 ** 36, free_bytes: 2 ** 35, fs: 'ext4' }] },
  };
  const answer = await fetch(`${server.url}/api/agent/v1/join`, { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(request) });
  assert.equal(answer.status, 201, await answer.text());
}

async function hostStory(page, server) {
  const name = `host-${Date.now().toString(36)}`;
  await signInTo(page, server, '/hosts');
  await summary(page, 'No hosts yet');
  await look(page, 'the real list without a host');
  await open(page, '/hosts/add');
  await page.getByLabel('Name').fill(name);
  await page.getByRole('button', { name: 'Generate join command' }).click();
  const command = await page.getByRole('region', { name: 'join command' }).innerText();
  const [token] = /mst_join_[0-9a-f]{64}/.exec(command) ?? [];
  await page.getByText('Waiting for the machine.').waitFor();
  await join(server, token, `machine-${name}`);
  // The page was never touched: it follows by itself.
  await page.getByText(`joined as ${name}`).waitFor();
  await look(page, 'a real machine that joined');
  await page.getByRole('row', { name: /used/ }).getByRole('link', { name }).click();

  await page.getByRole('heading', { level: 1, name }).waitFor();
  await page.getByText('no replicas scheduled').waitFor();
  await (await unfold(page, 'Details')).getByText('Debian GNU/Linux 13 (trixie)').waitFor();
  await page.getByText('32.0 GiB of 64.0 GiB free').waitFor();
  await (await unfold(page, 'Host log')).getByText('No log entries').waitFor();
  await cli(server, ['hosts', 'set', name, '--cordon']);
  await page.getByRole('button', { name: 'Uncordon' }).waitFor();
  await page.getByRole('button', { name: 'Edit labels' }).click();
  await page.getByLabel('One key=value per line').fill('zone=a');
  await page.getByRole('button', { name: `Save labels of ${name}` }).click();
  await page.getByRole('link', { name: 'zone=a' }).waitFor();
  await (await unfold(page, 'History')).getByTitle('host.change').first().waitFor();
  const [host] = JSON.parse(await cli(server, ['hosts', 'list', '-o', 'json'])).items;
  assert.deepEqual([host.name, host.mode, host.labels], [name, 'cordoned', { zone: 'a' }]);
  await look(page, 'a real host');

  await choose(page, 'Remove host');
  await page.getByLabel(`Type ${name} to confirm`).fill(name);
  await page.getByRole('button', { name: `Remove ${name}` }).click();
  await summary(page, 'No hosts yet');
  assert.deepEqual(JSON.parse(await cli(server, ['hosts', 'list', '-o', 'json'])).items, []);
}

async function takenBack(page, server) {
  await signInTo(page, server, '/hosts/add');
  await page.getByLabel('Name').fill('taken-back');
  await page.getByRole('button', { name: 'Generate join command' }).click();
  const row = page.getByRole('row', { name: /taken-back/ });
  await row.getByRole('button', { name: /^Revoke join token/ }).click();
  await page.getByRole('button', { name: 'Revoke token' }).click();
  await row.getByText('revoked').waitFor();
  assert.match(await cli(server, ['hosts', 'tokens', 'list']), /revoked +taken-back/);
}

async function hostAccess(page, server) {
  await signInTo(page, server, '/deploy?project=proxy');
  await write(page, 'services:\n  edge:\n    image: nginx:1.29\n    network_mode: host\n  probe:\n    image: nginx:1.29\n    privileged: true\n');
  const refusal = page.getByRole('alert').filter({ hasText: '--allow-host-access' });
  assert.match(await refusal.innerText(), /\n {2}edge \(compose\.yaml:2\): network_mode: host\n {2}probe \(compose\.yaml:5\): privileged/);
  await look(page, 'a refusal of host access');
  await page.getByLabel('Allow host access').check();
  await refusal.waitFor({ state: 'hidden' });
  // The plan is still blocked, but only because this server has no hosts.
  await page.getByRole('link', { name: 'Add host' }).first().waitFor();
  await page.reload();
  await refusal.waitFor();
  assert.equal(await page.getByLabel('Allow host access').isChecked(), false);
}

export const demoHostCases = [
  ['host access is refused line by line until allowed, and consent is not saved with the draft', hostAccess, { refusals: [401], width: 360 }],
  ['a machine joins with what the console made, and console and command line say the same of it', hostStory, { refusals: [401] }],
  // This repeats a task from cases-hosts.mjs.
  ...(FULL ? [['a join token that the console took back is revoked on the command line too', takenBack, { refusals: [401] }]] : []),
];

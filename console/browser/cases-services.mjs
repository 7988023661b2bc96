// Services: look, deploy a file from nothing to done, one that fails and goes back, scale, roll
// back, remove, follow and search logs, secrets, registries, roles.
import assert from 'node:assert/strict';
import { deploy, shopFile } from '../sandbox/sample-hosts.mjs';
import { signInTo } from './chromium.mjs';
import { choose, look, open, RESTART_ERRORS, summary, unfold, write } from './steps.mjs';

const FILE = 'services:\n  site:\n    image: nginx:${TAG}\n    deploy: {replicas: 2}\n  api:\n    image: registry.example:5000/blog/api:3\n    secrets: [db]\nsecrets:\n  db: {external: true}\n';
const numbered = (text, length) => Array.from({ length }, (_, n) => `${text} ${n}`);
const lines = (page) => page.getByRole('log').locator('.line');

export const serviceCases = [
  ['the list says which services are not as they should be, and leads to one and to what it printed last', async (page, server) => {
    await signInTo(page, server, '/');
    await page.keyboard.press('g');
    await page.keyboard.press('s');
    await summary(page, '2 of 4 services are in their desired state; meter/reader is stranded, shop/web is degraded.');
    await page.getByText('edge-7 is not connected: showing the last known state of 1 replica.').waitFor();
    await page.keyboard.press('/');
    await page.keyboard.type('worker');
    await page.waitForURL(/q=worker/);
    assert.equal(await page.locator('[data-row]').count(), 1);
    await page.keyboard.press('Escape');
    await page.getByRole('link', { name: 'web', exact: true }).click();
    await summary(page, 'shop/web is degraded, 2 of 3 replicas ready.');
    await page.getByText('port 8080/tcp is in use by nginx (pid 811)').first().waitFor();
    await page.getByText('still could not bind()').waitFor();
    await page.getByText('LOG_LEVEL').waitFor();
    await page.getByText('never served').waitFor();
    await look(page, 'a service');
    // A host that goes away takes what ran there out of what is ready, and nobody touched the page.
    server.disconnectHost('eu-2');
    await server.restart();
    await summary(page, 'shop/web is degraded, 1 of 3 replicas ready.');
    await page.getByRole('row', { name: /^web-2 stranded .*eu-2 offline/ }).waitFor();
    await open(page, '/services/meter/reader');
    await summary(page, /^meter\/reader is stranded: .*edge-7/);
    await look(page, 'a service that is stranded');
  }, { refusals: RESTART_ERRORS }],

  ['without services the page teaches the first one', async (page, server) => {
    await signInTo(page, server, '/services');
    await server.addHost({ name: 'eu-1' });
    await summary(page, 'No services yet');
    await page.getByText('muster deploy', { exact: true }).last().waitFor();
    await look(page, 'services, none');
    await page.getByRole('link', { name: 'deploy it in the console' }).click();
    await page.getByRole('button', { name: 'Start from an example' }).click();
    await summary(page, 'Plan: Deploy 1 service to 1 host');
    await page.getByRole('button', { name: 'Deploy 1 service to 1 host' }).click();
    await summary(page, 'Deployment 1 of shop is done: 1 service changed.');
  }, { empty: true }],

  ['a file is deployed: what it lacks is given in place, the plan stands above the button, progress is live', async (page, server) => {
    await signInTo(page, server, '/deploy');
    await page.getByText('Enter a Compose file.').waitFor();
    await write(page, FILE);
    await page.getByText('Enter a project name above, or set name: in the file.').waitFor();
    await page.getByLabel('Project').fill('blog');
    await page.locator('.problem.warning', { hasText: 'TAG' }).first().waitFor();
    await page.locator('.problem.error', { hasText: 'services.site.image' }).first().waitFor();
    await page.getByText('Set the variable TAG first.').waitFor();
    await page.getByLabel(/^TAG/).fill('1.29');
    await page.getByText('muster secrets set blog/db').waitFor();
    await page.getByText('Set the secret db first.').waitFor();
    await page.getByText('No problems found.').waitFor();
    await page.getByLabel(/^db\b/).fill('hush');
    await page.getByText('site new').waitFor();
    await page.getByText(/2 replicas, .*on eu-/).waitFor();
    await look(page, 'a plan');
    await page.getByLabel('Deployment message').fill('the blog');
    await page.getByRole('button', { name: /^Deploy 2 services to [12] host/ }).click();
    await summary(page, /^Deployment \d+ of blog is done: 2 services changed\.$/);
    await page.getByText('the blog', { exact: true }).waitFor();
    await page.getByRole('link', { name: 'blog', exact: true }).first().click();
    await summary(page, 'All 2 services are in their desired state.');
    await (await unfold(page, 'Secrets')).getByText('version 1, 4 bytes').waitFor();
  }, { refusals: [422] }],

  ['the host access checkbox applies to the plan, the CLI commands and the deployment', async (page, server) => {
    const sent = async (path, act) => {
      const [request] = await Promise.all([page.waitForRequest((one) => one.method() === 'POST' && one.url().endsWith(path)), act()]);
      return request.postDataJSON().allow_host_access;
    };
    await signInTo(page, server, '/deploy?project=proxy');
    assert.equal(await sent('/plan', () => write(page, 'services:\n  edge:\n    image: nginx:1.29\n')), false);
    const allowed = page.waitForRequest((one) => one.url().endsWith('/plan') && one.postDataJSON().allow_host_access === true);
    await Promise.all([allowed, page.getByLabel('Allow host access').check()]);
    await page.getByText('CLI and API').click();
    for (const verb of ['deploy', 'diff']) await page.getByText(`muster ${verb} -f compose.yaml -p proxy --allow-host-access`).waitFor();
    assert.equal(await sent('/deployments', () => page.getByRole('button', { name: /^Deploy 1 service/ }).click()), true);
  }],

  ['errors stand at their place and keep it from being deployed; a draft survives a reload', async (page, server) => {
    await signInTo(page, server, '/deploy?project=shop');
    await write(page, 'services:\n  web:\n    image: nginx:1.30\n    restrat: always\n');
    await page.getByText('1 error. It cannot be deployed with errors.').waitFor();
    await page.locator('.problem.error').getByText(/restart/).waitFor();
    await page.getByRole('button', { name: /^Deploy/ }).and(page.locator(':disabled')).waitFor();
    await page.getByRole('button', { name: /^error compose.yaml:4/ }).click();
    await page.reload();
    await page.getByText('restrat').first().waitFor();
    await write(page, 'services:\n  web:\n    image: nginx:1.29\n    env_file: ./web.env\n');
    await page.getByLabel(/web\.env.*missing/).setInputFiles({ name: 'web.env', mimeType: 'text/plain', buffer: Buffer.from('A=1\n') });
    await page.getByText('4 bytes').waitFor();
    await page.getByText('No problems found.').waitFor();
  }, { refusals: [422] }],

  ['what a file does not name any more is removed only after a question', async (page, server) => {
    await signInTo(page, server, '/deploy?project=shop');
    await write(page, shopFile({ tag: '1.30', worker: false }));
    await page.getByText('image nginx:1.29 → nginx:1.30').waitFor();
    await page.getByRole('button', { name: /^Deploy 1 service to [12] hosts?, remove 1$/ }).click();
    await page.getByText('The file no longer defines worker: 2 replicas will be stopped and removed. Volumes are kept.').waitFor();
    await look(page, 'the question before removing');
    await page.getByRole('dialog').getByRole('button', { name: /^Deploy 1 service to [12] hosts?, remove 1$/ }).click();
    await summary(page, 'Deployment 7 of shop is done: 2 services changed.');
    await page.getByRole('row', { name: /^worker done .*removed/ }).waitFor();
  }],

  ['a deployment that fails goes back and says why in the words of the engine', async (page, server) => {
    await signInTo(page, server, '/deploy?project=meter');
    await server.addHost({ name: 'eu-1' });
    await deploy(server, 'meter', 'services:\n  reader:\n    image: registry.example:5000/meter/reader:7\n');
    await write(page, 'services:\n  reader:\n    image: registry.example:5000/meter/no-such:1\n');
    await page.getByRole('button', { name: 'Deploy 1 service to 1 host' }).click();
    await summary(page, 'Deployment 2 of meter failed and was rolled back.');
    await page.getByText('pull access denied for registry.example:5000/meter/no-such:1').first().waitFor();
    await page.getByRole('link', { name: 'reader', exact: true }).click();
    await page.getByRole('link', { name: 'See deployment 2' }).waitFor();
    assert.equal(await page.locator('.notice').filter({ hasText: 'pull access denied' }).count(), 1);
  }, { empty: true }],

  ['a deployment under way is watched and aborted', async (page, server) => {
    await signInTo(page, server, '/services/shop/worker');
    await summary(page, 'shop/worker is running with 2 replicas.');
    await page.getByRole('button', { name: 'Scale' }).click();
    await page.getByRole('spinbutton', { name: 'Replicas' }).fill('4');
    await page.getByText('Scale shop/worker to 4.').waitFor();
    for (const host of server.hosts) host.update({ stalled: true });
    await page.getByRole('button', { name: 'Scale to 4 replicas' }).click();
    await page.getByText('waiting for').waitFor();
    await page.getByRole('button', { name: 'Abort' }).click();
    await page.getByRole('list', { name: 'Plan' }).getByText('worker', { exact: true }).waitFor();
    await page.getByRole('button', { name: 'Abort and roll back 1 service' }).click();
    // The dialog closes once the server has accepted the abort. Its plan has the same words as the result.
    await page.getByRole('dialog').waitFor({ state: 'hidden' });
    await page.getByText(/abort.*admin|admin.*abort/).first().waitFor();
    for (const host of server.hosts) host.update({ stalled: false });
    await summary(page, /^Deployment 7 of shop failed and was rolled back/);
    await open(page, '/deployments?project=shop');
    await summary(page, '6 deployments of shop: none in progress, 2 failed.');
  }],

  ['back to an older release, and a service away by its name', async (page, server) => {
    await signInTo(page, server, '/services/shop/web');
    await page.locator('ol').getByRole('button', { name: 'Roll back to release 2' }).click();
    await page.getByText('image nginx:1.28 → nginx:1.29').last().waitFor();
    await page.getByLabel('Reason for the audit log').fill('TLS is broken');
    await page.getByRole('button', { name: 'Roll 1 service back to release 2' }).click();
    await summary(page, 'Deployment 7 of shop is done: 1 service changed.');
    await page.getByText('TLS is broken').waitFor();
    await open(page, '/services/shop/web');
    await summary(page, 'shop/web is running with');
    await choose(page, 'Remove');
    await page.getByLabel('Type shop/web to confirm').fill('shop/web');
    await page.getByRole('button', { name: 'Remove 1 service' }).click();
    await summary(page, 'Deployment 8 of shop is done: 1 service removed.');
  }],

  ['logs are followed, searched, paused and heal', async (page, server) => {
    await signInTo(page, server, '/services/shop/web');
    await page.getByRole('link', { name: 'Logs' }).click();
    await summary(page, 'Logs of shop/web.');
    await page.getByText('following', { exact: true }).waitFor();
    await page.getByText('GET /item/9').nth(2).waitFor();
    server.print('web-2', [`<img src=x onerror="document.title='owned'">\u202e end`], 'err');
    await page.getByText('\\u202e end').waitFor();
    assert.equal(await page.getByRole('log').locator('img').count(), 0);
    assert.match(await lines(page).last().textContent(), /^web-2 err </);
    await page.getByRole('button', { name: 'Pause' }).click();
    server.print('web-1', numbered('while paused', 3));
    await summary(page, 'Logs of shop/web, paused: 3 new lines.');
    assert.equal(await page.getByText('while paused').count(), 0);
    await page.getByRole('button', { name: 'Resume with 3 new lines' }).click();
    await page.getByText('while paused 2').waitFor();
    await page.getByLabel('web-1').uncheck();
    await page.waitForURL(/replicas=/);
    await page.getByText('while paused 2').waitFor({ state: 'hidden' });
    await page.getByLabel('web-1').check();
    await page.route('**/logs?*', (route) => route.abort('connectionreset'));
    server.proxy.cut('/logs');
    await page.getByText(/^interrupted/).waitFor();
    await page.unroute('**/logs?*');
    await page.getByText('following', { exact: true }).waitFor();
    server.print('web-1', ['after the cut']);
    await page.getByText('after the cut').waitFor();
    assert.equal(await page.getByText('while paused 2').count(), 1, 'what the new stream repeats is shown once');
    await page.keyboard.press('/');
    await page.keyboard.type('cut');
    await page.waitForURL(/contains=cut/);
    await summary(page, 'Logs of shop/web containing “cut”');
    await page.getByText('while paused 2').waitFor({ state: 'hidden' });
    await page.getByText('after the').waitFor();
    await page.getByRole('log').locator('mark', { hasText: 'cut' }).waitFor();
    await look(page, 'logs');
  }, { refusals: ['ERR_INCOMPLETE_CHUNKED_ENCODING', 'ERR_CONNECTION'] }],

  ['lines do not pile up without end, and the lines of a whole project stand in one order', async (page, server) => {
    await signInTo(page, server, '/logs?project=shop&tail=20');
    for (const text of ['job 1009', 'GET /item/9']) await page.getByText(text).first().waitFor();
    for (let round = 0; round < 5; round += 1) {
      server.print(round % 2 ? 'web-1' : 'worker-1', numbered(`burst ${round}`, 500));
      await lines(page).last().getByText(`burst ${round} 499`).waitFor();
    }
    assert.equal(await lines(page).count(), 2000);
    await page.getByText(/showing the latest 2.000, older lines remain on the hosts/).waitFor();
  }],

  ['secrets of a project and registries are set and removed, and no value is shown', async (page, server) => {
    await signInTo(page, server, '/projects/shop');
    await (await unfold(page, 'Secrets')).getByText('version 2, 24 bytes').waitFor();
    await page.getByLabel('Name', { exact: true }).fill('mail');
    await page.getByLabel('Value').fill('hush-hush');
    await page.getByRole('button', { name: 'Set secret' }).click();
    await page.getByText('version 1, 9 bytes').waitFor();
    assert.equal((await page.content()).includes('hush-hush'), false);
    await page.getByRole('button', { name: 'Remove mail' }).click();
    await page.getByLabel('Type mail to confirm').fill('mail');
    await page.getByRole('button', { name: 'Remove secret' }).click();
    await page.getByText('version 1, 9 bytes').waitFor({ state: 'hidden' });
    await open(page, '/settings/registries');
    await page.getByLabel('Registry', { exact: true }).fill('images.example');
    await page.getByLabel('User', { exact: true }).fill('puller');
    await page.getByLabel('Password or token').fill('hush-hush');
    await page.getByRole('button', { name: 'Save registry' }).click();
    await page.getByRole('cell', { name: 'images.example', exact: true }).waitFor();
    await page.getByRole('button', { name: 'Remove images.example' }).click();
    await page.getByLabel('Type images.example to confirm').fill('images.example');
    await page.getByRole('button', { name: 'Remove registry' }).click();
    await page.getByRole('cell', { name: 'images.example', exact: true }).waitFor({ state: 'hidden' });
  }],

  ['a project goes with all its services, and keeps its volumes unless told otherwise', async (page, server) => {
    await signInTo(page, server, '/projects/shop');
    await unfold(page, 'Removal');
    await page.getByRole('button', { name: 'Remove project' }).click();
    await page.getByText('Keep 1 volume: data.').waitFor();
    await look(page, 'the question before removing a project');
    await page.getByLabel('Type shop to confirm').fill('shop');
    await page.getByRole('button', { name: 'Remove 3 services' }).click();
    await summary(page, 'Deployment 7 of shop is done: 3 services removed.');
  }],

  ['a viewer is told why nothing can be planned or deployed', async (page, server) => {
    await signInTo(page, server, '/deploy?project=shop', 'viewer');
    await write(page, 'services:\n  web:\n    image: nginx:1.30\n');
    await page.getByText('Plans require the operator role.').waitFor();
    await page.getByText('Requires the operator role; your role is viewer.').first().waitFor();
    await open(page, '/services/shop/web');
    await page.getByRole('button', { name: 'Scale' }).and(page.locator(':disabled')).waitFor();
    assert.equal(await page.getByRole('button', { name: /release \d/ }).count(), 0);
  }],
];

// Domains and their certificates.
import assert from 'node:assert/strict';
import { selfSigned } from '../sandbox/sample-domains.mjs';
import { deploy } from '../sandbox/sample-hosts.mjs';
import { until } from '../sandbox/server.mjs';
import { signInTo } from './chromium.mjs';
import { confirm, look, press, rejected, summary, unfold } from './steps.mjs';

const NAME = 'shop.example.net';

async function lifecycle(page, server) {
  const host = await server.addHost({ name: 'eu-1' });
  await deploy(server, 'shop', 'services:\n  web:\n    image: nginx:1.29\n    ports: ["8080:80"]\n');
  await signInTo(page, server, '/domains');
  await press(page, 'Add domain');
  await page.getByRole('combobox', { name: 'Service' }).selectOption('shop/web');
  await page.getByLabel('Domain name').fill('not a domain');
  await rejected(page, 422, () => press(page, 'Add'));
  await look(page, 'the domain dialog');
  await page.getByLabel('Domain name').fill(NAME);
  await page.getByLabel('Password', { exact: true }).fill('open sesame');
  await page.getByText('Path, protocol and limits').click();
  await page.getByLabel('Largest request body').fill('2');
  await page.getByLabel('Response timeout').fill('7');
  await confirm(page, 'Add');
  const [added] = (await server.api('GET', '/domains')).items;
  assert.deepEqual([added.max_body_bytes, added.timeout_ms], [2 * 2 ** 20, 7000]);
  const row = page.getByRole('table', { name: 'Domain routes' }).locator(`tr[data-key="${NAME}"]`);
  await row.getByText('password for admin').waitFor();
  await row.getByText('DNS points to another address').waitFor();
  await summary(page, '1 domain; 1 needs attention.');

  host.state.certificate = await selfSigned(NAME);
  await press(page, `Retry ${NAME}`);
  await row.getByText('valid', { exact: true }).waitFor();
  await summary(page, '1 domain; no problems.');

  const { chain_pem, key_pem } = await selfSigned('other.example.net');
  await press(page, 'Upload certificate');
  await page.getByLabel('Certificate chain').fill(chain_pem);
  await page.getByLabel('Private key').fill(host.state.certificate.key_pem);
  await rejected(page, 422, () => press(page, 'Upload'));
  await page.getByLabel('Private key').fill(key_pem);
  await confirm(page, 'Upload');
  await press(page, 'Delete certificate for other.example.net');
  await confirm(page, 'Delete');
  await page.getByRole('row', { name: 'other.example.net' }).waitFor({ state: 'detached' });

  await row.getByRole('link', { name: 'shop/web' }).click();
  await page.getByText(`only its host reaches port 8080, which would bypass the access rules of ${NAME}`).waitFor();
  await press(page.getByRole('region', { name: 'Domains' }), `Remove ${NAME}`);
  await confirm(page, 'Remove domain');
  await until('the route to leave the host', () => !host.state.desired.ingress?.routes?.length);
}

async function accessRules(page, server) {
  await server.addHost({ name: 'eu-1' });
  await deploy(server, 'shop', 'services:\n  web:\n    image: nginx:1.29\n    ports: ["8080:80"]\n');
  await server.api('POST', '/domains', { name: NAME, project: 'shop', service: 'web', https: false });
  await signInTo(page, server, '/domains');
  await press(page, `Access to ${NAME}`);
  await press(page, 'Add user');
  await page.getByLabel('User name').fill('ann');
  await page.getByLabel('Password').fill('correct horse battery');
  await page.getByText('Forward auth, redirect and headers').click();
  await page.getByLabel('Response headers').fill('Link: <https://example.net/>; rel=canonical');
  await page.getByLabel('Allowed addresses').fill('office');
  await rejected(page, 422, () => press(page, 'Save rules'));
  await look(page, 'the access rules');
  await page.getByLabel('Allowed addresses').fill('192.0.2.0/24');
  await confirm(page, 'Save rules');
  const list = page.getByRole('region', { name: 'Access rules' });
  await list.getByText(/only 192.0.2.0\/24; password for ann; headers link/i).waitFor();

  await press(page, `Edit the rules of ${NAME}`);
  await page.getByLabel('Allowed addresses').fill('');
  await confirm(page, 'Save rules');
  await list.getByText(/^password for ann/).waitFor();
  const [{ allow, users, headers }] = (await server.api('GET', '/domain-rules')).items;
  assert.deepEqual([allow, users, Object.values(headers)], [[], ['ann'], ['<https://example.net/>; rel=canonical']]);
  await look(page, 'a domain with rules');
  await press(page, `Remove the rules of ${NAME}`);
  await confirm(page, 'Remove rules');
  await list.getByText('No rules.').waitFor();
}

async function closedPort(page, server) {
  await server.addHost({ name: 'eu-1' });
  await deploy(server, 'shop', 'services:\n  web:\n    image: gitea:1\n    ports: ["8080:3000", "2222:22"]\n');
  await signInTo(page, server, '/projects/shop');
  await press(page, 'Add domain');
  await page.getByLabel('Domain name').fill(NAME);
  await page.getByLabel('Container port').fill('3000');
  await page.getByLabel('Password', { exact: true }).fill('open sesame');
  await confirm(page, 'Add');
  await server.waitFor('/services/shop/web', ({ ports }) => ports.join() === '2222/tcp → 22,127.0.0.1:8080/tcp → 3000');
  assert.deepEqual((await server.api('GET', '/domain-rules')).items[0].users, ['admin']);
  await server.waitFor('/domains', ({ items }) => items[0].backends === 1);
}

/** Without a domain in the zone, the server does not contact the name server. */
async function dnsProvider(page, server) {
  await signInTo(page, server, '/domains');
  await press(await unfold(page, 'DNS provider'), 'Set DNS provider');
  await page.getByRole('combobox', { name: 'Provider' }).selectOption('rfc2136');
  await page.getByLabel('Zones').fill('example.net, example.org');
  await page.getByLabel('Primary name server').fill('127.0.0.1:5353');
  await page.getByLabel('Key name').fill('acme');
  await page.getByLabel('TSIG key').fill(btoa('k'.repeat(32)));
  await look(page, 'the DNS provider');
  await confirm(page, 'Save provider');
  await page.getByText('example.net, example.org').waitFor();
  await press(page, 'Remove DNS provider');
  await confirm(page, 'Remove provider');
  await page.getByRole('button', { name: 'Set DNS provider' }).waitFor();
}

export const domainCases = [
  ['domains: a domain shows why issuance failed, gets a certificate on retry and is removed', lifecycle, { empty: true, refusals: [422] }],
  ['domains: access rules are set, changed one at a time and removed', accessRules, { empty: true, refusals: [422], theme: 'dark', width: 360 }],
  ['domains: a password closes the published port that would bypass it', closedPort, { empty: true }],
  ['domains: a DNS provider is set and removed', dnsProvider, { empty: true }],
];

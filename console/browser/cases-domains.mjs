// Domains and their certificates.
import { selfSigned } from '../sandbox/sample-domains.mjs';
import { deploy } from '../sandbox/sample-hosts.mjs';
import { until } from '../sandbox/server.mjs';
import { signInTo } from './chromium.mjs';
import { confirm, look, press, rejected, summary } from './steps.mjs';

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
  await confirm(page, 'Add');
  const row = page.locator(`tr[data-key="${NAME}"]`);
  await row.getByText('DNS points to another address').waitFor();
  await summary(page, '1 domain; 1 with problems.');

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
  await press(page.getByRole('region', { name: 'Domains' }), `Remove ${NAME}`);
  await confirm(page, 'Remove domain');
  await until('the route to leave the host', () => !host.state.desired.ingress?.routes?.length);
}

export const domainCases = [['domains: a domain shows why issuance failed, gets a certificate on retry and is removed', lifecycle, { empty: true, refusals: [422] }]];

// Single sign-on, second factors and CI rules.
import assert from 'node:assert/strict';
import { createHmac } from 'node:crypto';
import { signInTo } from './chromium.mjs';
import { startProvider } from './identity-provider.mjs';
import { confirm, follow, look, open, press, rejected, summary } from './steps.mjs';

/** The current code for a Base32 key (RFC 6238). */
function totp(key) {
  const bits = [...key].map((letter) => 'ABCDEFGHIJKLMNOPQRSTUVWXYZ234567'.indexOf(letter).toString(2).padStart(5, '0')).join('');
  const step = Buffer.alloc(8);
  step.writeBigUInt64BE(BigInt(Math.floor(Date.now() / 30_000)));
  const hash = createHmac('sha1', Buffer.from(bits.match(/.{8}/g).map((byte) => parseInt(byte, 2)))).update(step).digest();
  return String((hash.readUInt32BE(hash[19] & 15) & 0x7fffffff) % 1e6).padStart(6, '0');
}

/** Returns the recovery codes. */
async function setUpSecondFactor(page, password) {
  await press(page, 'Set up');
  await page.getByLabel('Your password').fill(password);
  await press(page, 'Continue');
  await page.getByRole('img', { name: 'QR code' }).waitFor();
  await look(page, 'the QR code');
  await page.getByLabel('Code from the app').fill(totp(await page.getByText(/^[A-Z2-7]{32}$/).innerText()));
  await confirm(page, 'Turn on');
  return (await page.getByRole('region', { name: 'recovery codes' }).innerText()).trim().split(/\s+/);
}

async function requiredSecondFactor(page, server) {
  const { password } = await server.api('POST', '/users', { name: 'ann', role: 'viewer' });
  await signInTo(page, server, '/settings/account');
  await setUpSecondFactor(page, server.password);
  await follow(page, 'Sign-in');
  await press(page, 'Require a second factor');
  await confirm(page, 'Require');
  await press(page, 'Sign out');

  await page.getByLabel('Username').fill('ann');
  await page.getByLabel('Password').fill(password);
  await press(page, 'Sign in');
  await page.getByText('This server requires a second factor.').waitFor();
  await page.goto(`${server.url}/agents`);
  await page.getByText('This server requires a second factor.').waitFor();
  await look(page, 'a required second factor');
  assert.equal((await setUpSecondFactor(page, password)).length, 10);
  await follow(page, 'Overview');
  await summary(page, 'No agents or hosts yet.');
}

async function secondFactor(page, server) {
  await signInTo(page, server, '/settings/account');
  const codes = await setUpSecondFactor(page, server.password);
  assert.equal(codes.length, 10);

  await press(page, 'Sign out');
  await page.getByLabel('Username').fill('admin');
  await page.getByLabel('Password').fill(server.password);
  await press(page, 'Sign in');
  await page.getByLabel('Authentication code').fill('wrong');
  await press(page, 'Sign in');
  await page.getByText('Incorrect code.').waitFor();
  await look(page, 'the code prompt');
  await page.getByLabel('Authentication code').fill(codes[0]);
  await press(page, 'Sign in');
  await page.getByRole('heading', { level: 1, name: 'Overview' }).waitFor();
  await open(page, '/settings/account');
  await page.getByText('9 recovery codes left.').waitFor();
  await press(page, 'Turn off');
  await page.getByLabel('Code or recovery code').fill(codes[1]);
  await confirm(page, 'Turn off');
  await page.getByRole('button', { name: 'Set up' }).waitFor();
}

async function singleSignOn(page, server) {
  const provider = await startProvider({ sub: '7', preferred_username: 'ann', groups: ['platform'] });
  await server.restart(['--public-url', server.url]);
  await signInTo(page, server, '/settings/sign-in');
  await press(page, 'Set provider');
  await page.getByLabel('Issuer URL').fill(`${provider.issuer}/elsewhere`);
  await page.getByLabel('Client ID').fill('muster');
  await page.getByLabel('Name on the sign-in button').fill('Acme');
  await rejected(page, 422, () => press(page, 'Save provider'));
  await look(page, 'the provider');
  await page.getByLabel('Issuer URL').fill(provider.issuer);
  await confirm(page, 'Save provider');
  await press(page, 'Add group');
  await page.getByLabel('Group at the provider').fill('platform');
  await page.getByRole('dialog').getByLabel('Role').selectOption('admin');
  await confirm(page, 'Save group');

  await press(page, 'Sign out');
  await page.getByText('You are signed out.').waitFor();
  await open(page, '/settings/sign-in');
  await follow(page, 'Sign in with Acme');
  await summary(page, 'Signed in as ann (admin)');
  await press(page, 'Turn off password login');
  await confirm(page, 'Turn off');
  await page.getByText('single sign-on, confirmed').waitFor();
  await look(page, 'the sign-in settings');
  await follow(page, 'Account');
  await page.getByText('Your identity provider manages your password').waitFor();
  await press(page, 'Sign out');
  await page.getByRole('link', { name: 'Sign in with Acme' }).waitFor();
  assert.equal(await page.getByLabel('Username').count(), 0);
  await look(page, 'sign-in without passwords');
  provider.close();
}

async function ciRule(page, server) {
  await signInTo(page, server, '/settings/tokens');
  await press(page, 'Add CI rule');
  const dialog = page.getByRole('dialog');
  await dialog.getByLabel('Name').fill('shop');
  await dialog.getByLabel('Issuer URL').fill('http://127.0.0.1:9');
  await dialog.getByLabel('Required claims').fill('sub=repo:acme/shop:ref=main');
  await dialog.getByLabel('Limit to a scope').check();
  await dialog.getByLabel('Projects').fill('shop');
  await look(page, 'a CI rule');
  await confirm(page, 'Create rule');
  const [{ claims, scope }] = (await server.api('GET', '/sign-in/ci-rules')).items;
  assert.deepEqual([claims, scope.projects], [{ sub: 'repo:acme/shop:ref=main' }, ['shop']]);
  await press(page, 'Remove shop');
  await confirm(page, 'Remove rule');
  await page.getByText('None. A rule lets').waitFor();
}

export const signInCases = [
  ['sign-in: a required second factor is all that its user is offered', requiredSecondFactor, { empty: true }],
  ['sign-in: a second factor is set up, asked for and turned off', secondFactor, { empty: true, theme: 'dark', width: 360 }],
  ['sign-in: a provider and a group are set, and its user switches passwords off', singleSignOn, { empty: true, refusals: [422] }],
  ['sign-in: a CI rule is created and removed', ciRule, { empty: true, width: 360 }],
];

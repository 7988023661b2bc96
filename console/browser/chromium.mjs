// Starts Debian's Chromium for the browser test and the pictures. It is driven by playwright-core, which brings no
// browser of its own; CHROMIUM names another binary.
import { existsSync } from 'node:fs';
import { chromium } from 'playwright-core';
import { TIMEOUT_MS } from '../sandbox/server.mjs';

/** The headless shell opens a profile much faster than the full browser. */
const EXECUTABLE = process.env.CHROMIUM ?? ['/usr/bin/chromium-headless-shell'].find(existsSync) ?? '/usr/bin/chromium';

// --no-sandbox: tests run as root in containers; the rest keeps the browser from calling home.
const FLAGS = [
  '--no-sandbox', '--disable-gpu', '--disable-quic', '--no-first-run', '--disable-background-networking', '--disable-component-update', '--disable-sync',
  '--no-proxy-server',
];

/** The SHA-256 of the key that vouches for a real server, as the command line takes it; without it nothing is checked. */
const PIN = process.env.MUSTER_FINGERPRINT;

export async function openBrowser() {
  const trusted = PIN ? [`--ignore-certificate-errors-spki-list=${Buffer.from(PIN, 'hex').toString('base64')}`] : [];
  return chromium.launch({ executablePath: EXECUTABLE, args: [...FLAGS, ...trusted] });
}

/** A fresh profile: its own cookies and storage. */
export async function openPage(browser, { theme = 'light', width = 1440, height = 900, scale = 1 } = {}) {
  const context = await browser.newContext({
    colorScheme: theme, viewport: { width, height }, deviceScaleFactor: scale, ignoreHTTPSErrors: !PIN, reducedMotion: 'reduce', locale: 'en-GB',
  });
  const page = await context.newPage();
  page.setDefaultTimeout(TIMEOUT_MS);
  return page;
}

export async function signIn(page, { url, user, password }) {
  await page.goto(url);
  await page.getByLabel('Username').fill(user);
  await page.getByLabel('Password').fill(password);
  await page.getByRole('button', { name: 'Sign in' }).click();
  await page.getByRole('heading', { level: 1, name: 'Overview' }).waitFor();
}

/** Signs in and goes to a page of the console without loading it anew. A sandbox already has a session for each user. */
export async function signInTo(page, server, path, user = 'admin') {
  if (server.accounts) {
    const [name, value] = server.accounts[user].cookie.split('=');
    await page.context().addCookies([{ name, value, url: server.url }]);
    // An empty page first, so that no event is missed between loading data and opening the stream.
    await page.goto(`${server.url}/blank`);
  } else await signIn(page, server);
  await page.getByText('live', { exact: true }).waitFor();
  await page.evaluate((to) => (history.pushState(null, '', to), dispatchEvent(new PopStateEvent('popstate'))), path);
}

/** Where to sign in: a real server from the environment, or null. */
export function realServer(env = process.env) {
  if (!env.MUSTER_URL) return null;
  return { url: env.MUSTER_URL.replace(/\/$/, ''), user: env.MUSTER_USER ?? 'admin', password: env.MUSTER_PASSWORD ?? '' };
}

/** Opens an invite link at the test's address of the server, and chooses a password. */
export async function acceptInvite(page, server, link) {
  const { pathname, hash } = new URL(link);
  await page.goto(server.url + pathname + hash);
  await page.getByLabel('Password').fill('a password of my own');
  await page.getByRole('button', { name: 'Set password and sign in' }).click();
}

// The browser test runner: run.mjs [--lab] [PATTERN]. By default it tests MUSTER_BIN: the `muster dev` cases in order on one
// server, and all others concurrently, each in its own sandbox. With MUSTER_URL, MUSTER_USER and MUSTER_PASSWORD it runs
// a subset against that server, or with --lab the cases for tests/lab. PATTERN selects cases by name.
import { setTimeout as delay } from 'node:timers/promises';
import { startProxy } from '../sandbox/proxy.mjs';
import { addWorkers } from '../sandbox/sample-fleet.mjs';
import { Sandbox } from '../sandbox/sandbox.mjs';
import { BINARY } from '../sandbox/server.mjs';
import { accessCases } from './cases-access.mjs';
import { agentCases } from './cases-agents.mjs';
import { alertCases } from './cases-alerts.mjs';
import { appCases } from './cases-apps.mjs';
import { assignmentCases } from './cases-assignments.mjs';
import { availabilityCases } from './cases-availability.mjs';
import { configCases } from './cases-configs.mjs';
import { consoleCases } from './cases-console.mjs';
import { crowdCases } from './cases-crowd.mjs';
import { demoHostCases } from './cases-demo-hosts.mjs';
import { demoCases } from './cases-demo.mjs';
import { deploymentCases } from './cases-deployments.mjs';
import { domainCases } from './cases-domains.mjs';
import { firstMinuteCases } from './cases-first-minute.mjs';
import { formCases } from './cases-forms.mjs';
import { hostCases } from './cases-hosts.mjs';
import { judgementCases } from './cases-judgement.mjs';
import { labCases } from './cases-lab.mjs';
import { lookCases } from './cases-looks.mjs';
import { manualCases } from './cases-manual.mjs';
import { meshCases } from './cases-mesh.mjs';
import { navigationCases } from './cases-navigation.mjs';
import { offerCases } from './cases-offers.mjs';
import { realPeopleCases } from './cases-real-people.mjs';
import { realCases } from './cases-real.mjs';
import { releaseCases } from './cases-releases.mjs';
import { rolloutCases } from './cases-rollouts.mjs';
import { sampleCases } from './cases-samples.mjs';
import { serviceCases } from './cases-services.mjs';
import { signInCases } from './cases-sign-in.mjs';
import { sourceCases } from './cases-sources.mjs';
import { taskCases } from './cases-tasks.mjs';
import { trustCases } from './cases-trust.mjs';
import { usageCases } from './cases-usage.mjs';
import { webhookCases } from './cases-webhooks.mjs';
import { workCases } from './cases-work.mjs';
import { openBrowser, openPage, realServer } from './chromium.mjs';
import { startDev } from './dev-server.mjs';
import { isFullOnly } from './full-only.mjs';
import { startMachine } from './machine.mjs';
import { FULL } from './steps.mjs';

/** A case is [name, body, options]; console/README.md lists the options. The longest run first. */
const SANDBOX_CASES = [
  lookCases, firstMinuteCases, alertCases, taskCases, sampleCases, usageCases, judgementCases, availabilityCases, crowdCases, assignmentCases, rolloutCases, workCases, serviceCases, sourceCases, appCases, offerCases, trustCases, domainCases, meshCases, releaseCases,
  deploymentCases, configCases, agentCases, accessCases, formCases, signInCases, hostCases, consoleCases, navigationCases, manualCases, webhookCases,
].flat();
const JOBS = Number(process.env.BROWSER_JOBS ?? 5);
/** Playwright limits each wait, but not page.evaluate() or a case's own requests and loops. */
const CASE_TIMEOUT_MS = Number(process.env.BROWSER_CASE_TIMEOUT_MS ?? (FULL ? 60 : 15) * 60_000);
/** Exposes a page or a case that goes on before the server has seen its request. */
const API_DELAY_MS = Number(process.env.BROWSER_API_DELAY_MS ?? 0);
const pattern = new RegExp(process.argv.slice(2).find((word) => !word.startsWith('--')) ?? '');
const select = (cases) => cases.filter(([name]) => pattern.test(name) && (FULL || !isFullOnly(name)));
const results = [];

/** Collects uncaught exceptions and console errors, except failed requests that the case expects. */
function collectErrors(page, refusals = []) {
  const errors = [];
  const expected = [401, ...refusals].map((what) => (typeof what === 'number' ? `status of ${what}` : what));
  // A live refresh can race with the deletion of what the page shows.
  page.on('request', (request) => request.method() === 'DELETE' && expected.push('status of 404'));
  page.on('pageerror', (error) => errors.push(`uncaught: ${error.message}`));
  page.on('console', (message) => {
    if (message.type() === 'error' && !expected.some((text) => message.text().includes(text))) errors.push(`${message.text()} (${message.location().url})`);
  });
  return errors;
}

function withTimeout(promise, ms) {
  let timer;
  const expired = new Promise((_, reject) => (timer = setTimeout(() => reject(new Error(`timed out after ${ms / 1000} s`)), ms)));
  return Promise.race([promise, expired]).finally(() => clearTimeout(timer));
}

async function runCase(browser, [name, body, options = {}], server) {
  const started = Date.now();
  const page = await openPage(browser, options);
  if (API_DELAY_MS > 0) await page.route('**/api/v1/**', (route) => delay(API_DELAY_MS).then(() => route.continue()));
  const errors = collectErrors(page, options.refusals);
  await withTimeout(body(page, server), CASE_TIMEOUT_MS).catch((error) => errors.unshift(error.stack));
  results.push(errors.length === 0);
  if (errors.length === 0) console.log(`ok    ${name} (${((Date.now() - started) / 1000).toFixed(1)} s)`);
  else {
    const text = await withTimeout(page.evaluate(() => document.querySelector('main').innerText.replace(/\s+/g, ' ').slice(0, 1500)), 10_000).catch(() => '');
    console.log([`FAIL  ${name}`, ...errors, `${page.url()}: ${text}`].join('\n').replaceAll('\n', '\n      '));
    if (process.env.SHOTS) await page.screenshot({ path: `${process.env.SHOTS}/${name.replace(/\W+/g, '-')}.png` }).catch(() => {});
  }
  await page.unrouteAll({ behavior: 'ignoreErrors' });
  await page.context().close();
}

async function runInOrder(browser, cases, server) {
  try {
    for (const one of select(cases)) await runCase(browser, one, server);
  } finally {
    await server.close?.();
  }
}

/** Serves the console that is embedded in the binary, or dist/ if CONSOLE_DIST is set. */
async function startDevServer(flags) {
  const dev = await startDev(BINARY, flags);
  if (!process.env.CONSOLE_DIST) return dev;
  const proxy = await startProxy(() => dev);
  return { ...dev, url: proxy.url, link: dev.link.replace(dev.url, proxy.url), close: () => (proxy.close(), dev.close()) };
}

async function runOnDevServer(browser) {
  // `make e2e` runs realCases separately, with an agent on opamp-go.
  await runInOrder(browser, [...demoCases, ...demoHostCases, ...(FULL ? realCases : []), ...realPeopleCases], await startDevServer(['--no-demo-fleet']));
}

async function runInSandboxes(browser, queue) {
  for (let one = queue.shift(); one; one = queue.shift()) {
    const [, , options = {}] = one;
    const sandbox = await (options.dev ? startDevServer(options.dev) : options.empty ? Sandbox.empty(options) : Sandbox.sample(options));
    if (options.workers) sandbox.workers = await addWorkers(sandbox, options.workers);
    await runInOrder(browser, [one], sandbox);
  }
}

/** Each series of cases that cannot overlap has a worker, which then helps with the rest. So no worker waits for its turn. */
async function runAll(browser) {
  const takesTurns = ([, , options]) => options?.inTurn;
  const queue = select(SANDBOX_CASES).filter((one) => !takesTurns(one));
  const series = [runOnDevServer(browser), runInSandboxes(browser, select(SANDBOX_CASES).filter(takesTurns))];
  const workers = Array.from({ length: Math.max(JOBS, series.length) }, (_, at) => Promise.resolve(series[at]));
  await Promise.all(workers.map((free) => free.then(() => runInSandboxes(browser, queue))));
}

const browser = await openBrowser();
try {
  const server = realServer();
  if (process.argv.includes('--lab')) await runInOrder(browser, labCases, { ...server, ...startMachine() });
  else if (server) await runInOrder(browser, realCases, server);
  else await runAll(browser);
} finally {
  await browser.close();
}
console.log(`${results.filter(Boolean).length} of ${results.length} browser cases passed`);
// A case that timed out may still be running.
if (results.length === 0 || !results.every(Boolean)) process.exit(1);

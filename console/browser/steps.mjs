// What many cases do: signing in, finding rows, writing into the editor, and the look at a
// page that every case on one ends with.
import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { uidOf } from '../sandbox/agent.mjs';
import { scan } from './axe.mjs';
import { signInTo } from './chromium.mjs';
import { FULL } from './full-only.mjs';

export { FULL, uidOf };
export const rowOf = (page, n) => page.locator(`tr[data-key="${uidOf(n)}"]`);

/** What the browser logs while the server restarts. */
export const RESTART_ERRORS = [502, 503, 'net::ERR_'];

/** A server reports no host as offline in its first minute, which is as long as a case waits. */
export const OFFLINE_SOON = ['--host-offline-after', '10s'];

/** Waits for the status line below the page heading. */
export const summary = (page, text) => page.locator('hgroup > p').filter({ hasText: text }).waitFor();

export const press = (within, name) => within.getByRole('button', { name, exact: true }).click();

/** Presses a button in the page's menu of rare actions. */
export async function choose(page, name) {
  await press(page, 'More actions');
  await press(page, name);
}

/** Opens a folded section, and returns it. */
export async function unfold(page, name) {
  const section = page.getByRole('region', { name, exact: true });
  await section.locator('> details').waitFor();
  if ((await section.locator('> details[open]').count()) === 0) await section.locator('> details > summary').click();
  return section;
}

export const follow = (within, name) => within.getByRole('link', { name, exact: true }).click();

/** Runs `action`, and returns the text of the file that it downloads. */
export async function downloaded(page, action) {
  const [file] = await Promise.all([page.waitForEvent('download'), action()]);
  return readFile(await file.path(), 'utf8');
}

/** Submits the open dialog and waits until it closes. */
export async function confirm(page, name) {
  await press(page.getByRole('dialog'), name);
  await page.locator('dialog').waitFor({ state: 'detached' });
}

/** On the form of a new assignment: its rollouts do not soak, and pause at a failure. */
export async function pauseWithoutSoak(page) {
  await page.getByLabel('Soak time').fill('0');
  await page.getByLabel('On failure').selectOption('pause');
}

/** Runs `action`, expects the server to reject it with `status`, and waits until the page shows the server's reason. */
export async function rejected(page, status, action) {
  const [response] = await Promise.all([page.waitForResponse((one) => one.status() === status), action()]);
  const problem = await response.json();
  // The console shows backticked text as code.
  await page.getByText(problem.detail.replaceAll('`', '')).first().waitFor();
  return problem;
}

/** Runs `change` just before the page's next PATCH reaches the server, like a concurrent edit by another user. */
export async function beforeNextPatch(page, change) {
  let done = false;
  await page.route('**/api/v1/**', async (route) => {
    if (!done && route.request().method() === 'PATCH') {
      done = true;
      await change();
    }
    await route.continue();
  });
}

/** Edits the server's JSON responses in place, for states that take too long to reach. */
export function editResponses(page, url, edit) {
  return page.route(url, async (route) => {
    const response = await route.fetch();
    const json = await response.json();
    edit(json);
    await route.fulfill({ response, json });
  });
}

/** Signs in and waits for the list of agents. */
export async function signedIn(page, server) {
  await signInTo(page, server, '/agents');
  await page.locator('[data-row]').first().waitFor();
}

/** To another page without loading the console anew. */
export async function open(page, path) {
  await page.evaluate((to) => (history.pushState(null, '', to), dispatchEvent(new PopStateEvent('popstate'))), path);
}

/** Replaces the text in the editor. */
export async function write(page, text) {
  await page.getByRole('textbox', { name: 'File contents' }).click();
  await page.keyboard.press('ControlOrMeta+a');
  await page.keyboard.insertText(text);
}

/** axe, and no scrolling sideways. */
export async function look(page, where, options) {
  await scan(page, where, options);
  await fitsWindow(page, where);
}

export async function fitsWindow(page, where) {
  const over = await page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth);
  assert.equal(over, 0, `${where} is ${over} px wider than the window`);
}

/** Outside files and commands, nothing shows JSON, a hash or the name of an HTTP status until it is unfolded. */
export async function isPlainText(page, where) {
  const text = await page.evaluate(() => [...document.querySelectorAll('pre, dialog code')].reduce((rest, code) => rest.replace(code.innerText.trim(), ''), document.body.innerText));
  const found = /[{[]"|(?<![\w-])[0-9a-f]{12,}\b|Bad Request|Unprocessable|Forbidden|Not Found|Precondition Failed|Internal Server Error/.exec(text);
  assert.equal(found, null, `${where} shows ${found}`);
}

// Every screen as axe sees it, on wide and narrow windows, light and dark, with the commands unfolded; and that none is
// wider than its window.
import assert from 'node:assert/strict';
import { signInTo } from './chromium.mjs';
import { arrange, fillCharts, fillRates, SCREENS } from './screens.mjs';
import { fitsWindow, FULL, isPlainText, look, open, uidOf } from './steps.mjs';

/** By default every screen must fit a phone, and every fourth one is scanned. The full suite scans all in every combination. */
const LOOKS = [['dark', 360], ...(FULL ? [['light', 1440], ['dark', 1440], ['dark', 768], ['light', 360]] : [])];

/** Opens the folded sections and the command twins: they are part of the screen. */
async function unfold(page) {
  await page.locator('section > details').evaluateAll((all) => all.forEach((one) => (one.open = true)));
  const twins = page.getByText('CLI and API');
  if ((await twins.count()) > 0 && (await page.getByRole('dialog').count()) === 0) await twins.first().click();
}

async function graphsFit(page, where) {
  const clipped = await page.getByRole('group', { name: /^(Pipeline graph|Map of)/ }).evaluateAll((graphs) => graphs.map((one) => one.scrollWidth - one.clientWidth).filter(Boolean));
  assert.deepEqual(clipped, [], `a graph of ${where} is clipped`);
}

/** The kinds of agent and the setup tabs that have no screen of their own. */
async function scanVariants(page) {
  for (const n of [1, 5, 6, 7, 8, 11]) {
    await open(page, `/agents/${uidOf(n)}`);
    await page.getByRole('region', { name: 'Identity' }).getByText(uidOf(n)).first().waitFor({ state: 'attached' });
    await look(page, `agent ${n}`);
  }
  await open(page, '/connect');
  await page.getByRole('tab').first().waitFor();
  for (const tab of await page.getByRole('tab').all()) {
    await tab.click();
    await look(page, `connect: ${await tab.textContent()}`);
  }
}

export const lookCases = LOOKS.map(([theme, width]) => [`screens pass axe and fit the window in ${theme} at ${width} px`, async (page, server) => {
  const found = await arrange(server, 4);
  await page.goto(server.url);
  await page.getByLabel('Username').waitFor();
  await look(page, 'sign-in');
  await signInTo(page, server, '/');
  if (FULL) await scanVariants(page);
  await fillCharts(page);
  await fillRates(page);
  for (const [index, [name, go]] of SCREENS.entries()) {
    const scanned = FULL || index % 4 === 1;
    // Closes whatever the previous screen left open.
    await open(page, '/blank');
    await go(page, found);
    await isPlainText(page, name);
    await unfold(page);
    await (scanned ? look : fitsWindow)(page, name, { contrast: true });
    await graphsFit(page, name);
  }
}, { theme, width, refusals: [400, 422] }]);

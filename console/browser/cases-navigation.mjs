// The main navigation: always visible on wide screens, behind the Menu button on narrow ones.
import assert from 'node:assert/strict';
import { signInTo } from './chromium.mjs';
import { look } from './steps.mjs';

const navOf = (page) => page.getByRole('navigation', { name: 'Pages', exact: true });

async function sidebar(page, server) {
  await signInTo(page, server, '/');
  await navOf(page).waitFor();
  for (const link of await navOf(page).getByRole('link').all()) {
    await link.click();
    await link.and(page.locator('[aria-current=page]')).waitFor();
  }
  const [nav, main] = [await navOf(page).boundingBox(), await page.getByRole('main').boundingBox()];
  assert.ok(nav.x + nav.width <= main.x);
  assert.equal(await page.getByRole('button', { name: 'Menu' }).count(), 0);
}

async function menu(page, server) {
  await signInTo(page, server, '/hosts/add');
  const button = page.getByRole('button', { name: 'Menu', expanded: false });
  await button.click();
  await navOf(page).getByRole('link', { name: 'Agents' }).focus();
  await look(page, 'the open menu');
  await page.keyboard.press('Escape');
  await button.and(page.locator(':focus')).waitFor();
  assert.equal(new URL(page.url()).pathname, '/hosts/add');
  await button.click();
  await navOf(page).getByRole('link', { name: 'Settings', exact: true }).click();
  await page.waitForURL('**/settings');
  await navOf(page).waitFor({ state: 'hidden' });
}

export const navigationCases = [
  ['the sidebar opens each page and marks it as current', sidebar],
  ...[['light', 768], ['dark', 360]].map(([theme, width]) => [`the menu closes on Escape and after navigation at ${width} px`, menu, { theme, width }]),
];

// The accessibility scan: axe-core's rules, on the page as it stands. Throws what it finds.
import { createRequire } from 'node:module';
import { readFileSync } from 'node:fs';
import { FULL } from './full-only.mjs';

const source = readFileSync(createRequire(import.meta.url).resolve('axe-core/axe.min.js'), 'utf8');

/** Colour contrast takes half of the time, so by default only the full suite checks it. */
export async function scan(page, where, { contrast = FULL } = {}) {
  // Pages load lazily, and every page has a heading.
  await page.locator('h1').waitFor();
  // Evaluated through the debugger: a script tag would be refused by the content security policy.
  if (!(await page.evaluate(() => 'axe' in window))) await page.evaluate(source);
  const found = await page.evaluate(async (enabled) => {
    const { violations } = await window.axe.run(document, { resultTypes: ['violations'], rules: { 'color-contrast': { enabled } } });
    return violations.map(({ id, help, nodes }) => `${id} (${help}): ${nodes.slice(0, 3).map((node) => node.html.slice(0, 160)).join(' ; ')}`);
  }, contrast);
  if (found.length > 0) throw new Error(`axe on ${where}:\n${found.join('\n')}`);
}

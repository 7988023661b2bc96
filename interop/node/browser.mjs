// Chromium for the sign-in tests. Each line of standard input is a JSON array, a command and its arguments, and gets one
// line in reply. It runs from this directory, because it uses the console's playwright-core.
import { createInterface } from 'node:readline';
import { openBrowser, openPage } from '../../console/browser/chromium.mjs';

const browser = await openBrowser();
let page;

const commands = {
  /** Signs in with a new profile, from the console or from a URL of `muster login`. Returns the page that follows. */
  async signIn(url, user, attempts = 3) {
    await page?.context().close();
    page = await openPage(browser);
    // Chromium abandons its requests, even on loopback, when any network interface of the machine changes.
    const interrupted = new Promise((done) => page.on('requestfailed', (it) => /NETWORK_CHANGED/.test(it.failure().errorText) && done()));
    const steps = async () => {
      await page.goto(url);
      if (!url.includes('/api/')) await page.getByRole('link', { name: /^Sign in with/ }).click();
      await page.locator('form[method=post] [name=username]').fill(user);
      const provider = new URL(page.url()).host;
      await page.locator('[name=password]').fill(user);
      await page.keyboard.press('Enter');
      await page.waitForURL((it) => it.host !== provider);
      await page.locator('h1, pre').first().waitFor();
      return commands.look();
    };
    const shown = await Promise.race([steps(), interrupted]);
    return shown ?? (attempts > 1 ? commands.signIn(url, user, attempts - 1) : null);
  },
  look: async () => ({ url: page.url(), text: await page.locator('body').innerText() }),
  /** A request from the page, with its cookies. */
  get: (path) => page.evaluate((to) => fetch(to).then(async (it) => [it.status, await it.json()], () => [0, null]), path),
};

for await (const line of createInterface({ input: process.stdin })) {
  const [name, ...rest] = JSON.parse(line);
  const reply = await commands[name](...rest).then((value) => ({ value }), async (error) => ({ error: error.message, page: await commands.look() }));
  console.log(JSON.stringify({ event: 'reply', ...reply }));
}
await browser.close();

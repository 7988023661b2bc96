// The simulated agents, the simulated hosts and the browser of interop/tests/bench_waits.py. The argument is the server's
// ready file, as JSON. Each line of input is [command, ...arguments], and gets one line of output once it is done.
import { createInterface } from 'node:readline';
import { Agent, ALL_CAPABILITIES, uidOf } from '../sandbox/agent.mjs';
import { Host } from '../sandbox/host.mjs';
import { openBrowser, openPage, signIn } from './chromium.mjs';

const USAGE = 'io.muster.supervisor.usage';
/** The telemetry gate would wait for the metrics of an agent that can send them. */
const CAPABILITIES = ALL_CAPABILITIES.filter((name) => !name.startsWith('ReportsOwn'));
const CONNECT_AT_ONCE = 20;
const server = JSON.parse(process.argv[2]);
const agents = [];
let page;

/** Its heartbeats are empty, as a real agent's are. Thousands of full reports would take a core. */
class QuietAgent extends Agent {
  #reported = {};

  update(change = {}) {
    Object.assign(this.state, change);
    if (Object.entries(this.state).every(([key, value]) => key === 'sequence' || value === this.#reported[key])) return this.send();
    this.#reported = { ...this.state };
    super.update();
  }
}

/** A minute of ten of 200 services. Every tenth agent loses records. */
function usageReport(n) {
  const count = (index) => ({ source: { signal: 'logs', kind: 'service', name: `service-${(n + 7 * index) % 200}` }, records: [0, 50, 0, 0, 0, 500 + n], record_bytes: 300 });
  const flow = (role, id, figures) => [{ role, id, signal: 'logs' }, [...figures, 0, 0, 0, 0, 0]];
  const lost = n % 10 === 0 ? 100 : 0;
  const streams = [flow('receiver', 'otlp', [5000, 0, 0, 0, 0]), flow('exporter', 'otlp_http', [0, 5000 - lost, 0, 0, lost])];
  return { length_ms: 60_000, age_ms: 0, counts: Array.from({ length: 10 }, (_, index) => count(index)), flows: { streams } };
}

async function addAgent(n) {
  const attributes = { fleet: 'simulated', team: `team-${n % 10}` };
  // As under a supervisor, no two agents report the same effective configuration.
  const localConfig = `extensions:\n  opamp:\n    instance_uid: ${uidOf(n)}\n`;
  const agent = new QuietAgent({ n, localConfig, name: `edge-${n}`, token: server.enrolment_token, attributes, capabilities: CAPABILITIES, customCapabilities: [USAGE] });
  agents.push(agent);
  await agent.connect(server);
  agent.send({ customMessage: { capability: USAGE, type: 'report', data: Buffer.from(JSON.stringify(usageReport(n))) } });
}

/** Runs in the page: the seconds from `began`, or from a navigation to `path`, until `text` is painted. */
async function untilPainted([path, text, began = performance.now()]) {
  if (path) {
    history.pushState(null, '', path);
    dispatchEvent(new PopStateEvent('popstate'));
  }
  // The editor is in a shadow root.
  const parts = () => [document.querySelector('main'), ...Array.from(document.querySelectorAll('main div'), (it) => it.shadowRoot)];
  while (!parts().some((part) => part?.textContent.includes(text))) {
    if (performance.now() - began > 30_000) throw new Error(`${location.pathname} does not show "${text}": ${document.body.innerText}`);
    await new Promise(requestAnimationFrame);
  }
  await new Promise((painted) => requestAnimationFrame(() => setTimeout(painted)));
  return (performance.now() - began) / 1000;
}

async function signedInPage() {
  if (!page) {
    page = await openPage(await openBrowser());
    await signIn(page, { url: server.console, user: 'admin', password: server.admin_password });
  }
  return page;
}

const commands = {
  async agents(total) {
    while (agents.length < total) {
      const first = agents.length + 1;
      await Promise.all(Array.from({ length: Math.min(CONNECT_AT_ONCE, total - agents.length) }, (_, index) => addAgent(first + index)));
    }
  },
  /** Sets the health of every fiftieth agent. */
  health(healthy) {
    for (const agent of agents.filter(({ state }) => state.n % 50 === 0)) agent.update({ healthy });
  },
  async host(name, token) {
    const host = new Host({ name });
    await host.join(server.console, token);
    await host.connect(server);
  },
  /** Follows a link from a page that loads nothing. */
  async navigate(path, text) {
    await (await signedInPage()).evaluate(untilPainted, ['/blank', 'not found']);
    return page.evaluate(untilPainted, [path, text]);
  },
  async load(path, text) {
    await (await signedInPage()).goto(server.console + path, { waitUntil: 'commit' });
    return page.evaluate(untilPainted, [null, text, 0]);
  },
  /** An open console follows every change, which would slow the other cases. */
  async closeBrowser() {
    await page?.context().browser().close();
    page = undefined;
  },
};

for await (const line of createInterface({ input: process.stdin })) {
  const [command, ...parameters] = JSON.parse(line);
  const answer = await Promise.resolve(commands[command](...parameters)).then((result = null) => ({ result }), (error) => ({ error: error.message }));
  console.log(JSON.stringify(answer));
}
process.exit();

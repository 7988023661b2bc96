// Every screen of the console, each brought into a state worth looking at: what is photographed by pictures.mjs and
// scanned by the tests. A new page gets a row here, and with it pictures in all sizes and a look by axe.
import { addDomains } from '../sandbox/sample-domains.mjs';
import { addOffers, addWorkers, onNthOffer } from '../sandbox/sample-fleet.mjs';
import { shopFile } from '../sandbox/sample-hosts.mjs';
import { addWork } from '../sandbox/sample-work.mjs';
import { choose, editResponses, open, press, rowOf, uidOf, write } from './steps.mjs';

/** Adds workers to the sample fleet, and a rollout to them that pauses at a failure. */
export async function arrange(sandbox, count) {
  const versions = ['0.149.0', '0.149.0', '0.147.0', '0.142.0'];
  const workers = await addWorkers(sandbox, count, (n) => ({ name: 'otelcol-edge', version: versions[n % 4], host: `edge-${n}.eu.example.net` }));
  onNthOffer(workers, count / 2, { error: 'cannot start pipelines: listen tcp 0.0.0.0:4317: bind: address already in use' });
  const { id } = await sandbox.api('POST', '/assignments', { config: 'node', revision: 2, selector: 'tier=worker', batch_percent: 25, strategy: { soak_seconds: 0, on_failure: 'pause' } }, 'operator');
  await sandbox.waitFor(`/assignments/${id}`, ({ state }) => state === 'paused');
  await addOffers(sandbox);
  return { sandbox, paused: id };
}

/** An hour of samples for the charts; the server records only two a minute. */
export function fillCharts(page) {
  const points = Array.from({ length: 120 }, (_, n) => {
    const load = 1 + Math.sin(n / 14) / 3 + Math.sin(n * 1.7) / 12;
    const throughput = { traces: load * 16_000, metrics: 31_000 + n * 20 + (n % 4) * 300, logs: 6000 + load ** 3 * 1500, lost: n > 96 ? load * 210 : 0 };
    return { ...throughput, at: Math.round(Date.now() / 1000) - (119 - n) * 30, cpu: load * 1.2, memory_bytes: (5 + n / 60) * 2 ** 30, requests: load * 240, errors: n > 104 ? load * 3 : 0 };
  });
  return page.route(/\/api\/v1\/(?!telemetry|assignments)(.*\/)?(usage|throughput)(\?|$)/, (route) => route.fulfill({ json: { interval_seconds: 30, points } }));
}

/** Rates for the pipelines of agents, because simulated agents send no metrics. */
export function fillRates(page) {
  return editResponses(page, '**/agents/*/pipelines', (graph) => {
    graph.metrics_at = new Date().toISOString();
    for (const { signal, receivers, processors, exporters } of graph.pipelines) {
      const rateOf = ({ kind, id }) => (kind === 'connector' ? 36 * id.length : 0) || { traces: 12_400, metrics: 3150, logs: 870 }[signal];
      const kept = processors.some(({ id }) => id === 'tail_sampling') ? 0.13 : 1;
      const accepted = receivers.reduce((sum, node) => sum + rateOf(node), 0);
      const idle = { accepted: 0, refused: 0, sent: 0, failed: 0, queued: 0 };
      for (const node of receivers) node.throughput = { ...idle, accepted: rateOf(node) };
      for (const node of exporters) node.throughput = { ...idle, [node.health?.healthy === false ? 'failed' : 'sent']: accepted * kept };
    }
  });
}

/** Signals that share receivers and exporters. */
const EDGE = `receivers:
  otlp: {protocols: {grpc: {endpoint: "0.0.0.0:4317"}}}
processors:
  memory_limiter: {check_interval: 1s, limit_mib: 1024}
  tail_sampling: {policies: [{name: slow, type: latency, latency: {threshold_ms: 1000}}]}
  batch: {}
exporters:
  otlphttp/traces: {endpoint: "https://traces.example.net"}
  otlphttp/backend: {endpoint: "https://telemetry.example.net"}
service:
  pipelines:
    traces: {receivers: [otlp], processors: [memory_limiter, tail_sampling, batch], exporters: [otlphttp/traces]}
    metrics: {receivers: [otlp], processors: [memory_limiter, batch], exporters: [otlphttp/backend]}
    logs: {receivers: [otlp], processors: [memory_limiter, batch], exporters: [otlphttp/backend]}
`;

/** A file that says something else than what runs, and uses a variable. */
const DEPLOYED = shopFile({ tag: '${TAG}', worker: false });

const heading = (page, name) => page.getByRole('heading', { name }).first().waitFor();
const charts = (page) => page.locator('canvas').nth(3).waitFor();
const rows = (page) => page.locator('[data-row]').first().waitFor();

async function agent(page, n) {
  await open(page, `/agents/${uidOf(n)}`);
  await heading(page, 'Identity');
}

/** A screen that shows the sample of builds, jobs and backups, once it has this text. */
const work = (path, text) => async (page, { sandbox }) => {
  const { build } = await addWork(sandbox);
  await open(page, path.replace('BUILD', build));
  await page.getByText(text).first().waitFor();
};

/** Name, what it takes to get there once signed in, and whether the whole page is wanted instead of one window full. */
export const SCREENS = [
  ['overview', async (page) => (await open(page, '/'), await heading(page, 'Versions'), await page.getByRole('button', { name: /^Show all/ }).waitFor(), await charts(page)), { whole: true }],
  ['agents', async (page) => (await open(page, '/agents'), await rows(page), await page.keyboard.press('ArrowDown'))],
  ['agents-marked', async (page) => {
    await open(page, '/agents?selector=tier%3Dworker');
    await rows(page);
    for (const n of [12, 13, 14]) await rowOf(page, n).getByRole('checkbox').check();
    await page.getByText('3 agents selected').waitFor();
  }],
  ['agents-selector-wrong', async (page) => (await open(page, '/agents?selector=a%20%3D%3D%3D%3D%20b'), await page.getByRole('alert').waitFor()), { refusals: [400] }],
  ['agents-none', async (page) => (await open(page, '/agents?q=nobody'), await page.getByText('No matching agents').waitFor())],
  ['agents-completion', async (page) => {
    await open(page, '/agents');
    await rows(page);
    await page.getByRole('combobox', { name: 'Selector' }).fill('os');
    await page.getByRole('option').first().waitFor();
    await page.keyboard.press('ArrowDown');
    await page.locator('[role=option][aria-selected=true]').waitFor();
  }],
  ['agent', async (page) => (await agent(page, 3), await page.getByRole('region', { name: 'Pipelines' }).getByText('export failed: 429').waitFor()), { whole: true }],
  ['agent-failed', async (page) => agent(page, 4), { whole: true }],
  ['agent-drifted', async (page) => {
    await agent(page, 9);
    await page.getByText('Diff of offered and effective config').click();
    await page.getByRole('region', { name: 'Diff of configuration.yaml' }).waitFor();
  }, { whole: true }],
  ['agent-extension', async (page) => agent(page, 2), { whole: true }],
  ['agent-details', async (page) => (await open(page, `/agents/${uidOf(9)}?tab=details`), await heading(page, 'Capabilities')), { whole: true }],
  ['agent-effective', async (page) => (await open(page, `/agents/${uidOf(3)}?tab=effective`), await heading(page, 'Effective configuration'))],
  ['agents-columns', async (page) => {
    // Away from the suggestions that the screen before may have left open.
    await open(page, '/');
    await open(page, '/agents');
    await rows(page);
    await choose(page, 'Columns');
    await page.getByRole('dialog').waitFor();
  }],
  ['configurations', async (page) => (await open(page, '/configs'), await rows(page))],
  ['configuration', async (page) => (await open(page, '/configs/gateway'), await heading(page, 'History')), { whole: true }],
  ['revision', async (page) => (await open(page, '/configs/gateway/revisions/3'), await heading(page, 'gateway revision 3'), await page.getByText('debug').first().waitFor()), { whole: true }],
  ['edit', async (page) => {
    await open(page, '/configs/gateway/edit');
    await page.getByText('No changes yet.').waitFor();
    await write(page, 'receivers:\n  otlp:\nexporters:\n  debug:\nservice:\n  pipelines:\n    traces:\n      receivers: [otlp]\n      exporters: [debug, elsewhere]\n');
    await page.getByText('1 warning. Warnings do not block saving.').waitFor();
  }, { whole: true }],
  ['edit-wrong', async (page) => {
    await open(page, '/configs/node/edit');
    await page.getByText('No changes yet.').waitFor();
    await write(page, 'a: [1\nb: c\n');
    await page.locator('.problem.error').first().waitFor();
  }],
  ['new-configuration', async (page) => (await open(page, '/new-config'), await page.getByRole('button', { name: /^OTLP gateway/ }).click())],
  ['assignments', async (page) => (await open(page, '/assignments'), await rows(page))],
  ['assign', async (page) => (await open(page, '/new-assignment?config=gateway&selector=tier%3Dworker&priority=10'), await rows(page)), { whole: true }],
  ['assign-all', async (page) => (await open(page, '/new-assignment?config=node'), await rows(page))],
  ['assign-completion', async (page) => {
    await open(page, '/new-assignment?config=node');
    await rows(page);
    await page.getByRole('combobox', { name: 'Agent selector' }).fill('ser');
    await page.getByRole('option', { name: 'service.name', exact: true }).waitFor();
  }],
  ['rollout', async (page, { paused }) => (await open(page, `/assignments/${paused}`), await heading(page, 'Failures'), await rows(page)), { whole: true }],
  ['usage-empty', async (page) => (await open(page, '/usage'), await page.getByText('Nothing was counted in this range.').waitFor())],
  ['hosts', async (page) => (await open(page, '/hosts'), await rows(page), await page.keyboard.press('ArrowDown'))],
  ['hosts-none', async (page) => (await open(page, '/hosts?q=nobody'), await page.getByText('No matching hosts').waitFor())],
  ['host', async (page) => (await open(page, '/hosts/eu-1'), await heading(page, 'History'), await page.getByRole('link', { name: 'otelcol-node' }).waitFor()), { whole: true }],
  ['host-in-need', async (page) => (await open(page, '/hosts/eu-2'), await page.getByText('exited with code 1').waitFor({ state: 'attached' }), await charts(page)), { whole: true }],
  ['host-offline', async (page) => (await open(page, '/hosts/edge-7'), await page.getByText('no response from the server').waitFor({ state: 'attached' })), { whole: true }],
  ['host-labels', async (page) => {
    await open(page, '/hosts/eu-1');
    await page.getByRole('button', { name: 'Edit labels' }).click();
    await page.getByLabel('One key=value per line').fill('zone=b');
    await page.getByRole('dialog').getByText('muster hosts set eu-1 -l zone=b').waitFor();
  }],
  ['host-cordon', async (page) => (await open(page, '/hosts/edge-7'), await page.getByRole('button', { name: 'Cordon' }).click(), await page.getByRole('dialog').getByText('muster hosts set edge-7 --cordon').waitFor())],
  ['host-drain', async (page) => (await open(page, '/hosts/eu-1'), await press(page, 'Drain'), await page.getByRole('dialog').getByText('shop/db-1').waitFor())],
  ['host-add', async (page, { sandbox }) => {
    await open(page, '/hosts/add');
    await page.getByLabel('Name').fill('eu-3');
    await page.getByRole('button', { name: 'Generate join command' }).click();
    await page.getByText('Waiting for the machine.').waitFor();
    await sandbox.joinHost({ name: 'eu-3' }, /mst_join_\w+/.exec(await page.getByRole('region', { name: 'join command' }).innerText())[0]);
    await page.getByText('joined as eu-3').waitFor();
  }, { whole: true }],
  ['services', async (page) => (await open(page, '/services'), await rows(page)), { whole: true }],
  ['services-none', async (page) => (await open(page, '/services?q=nothing-is-called-so'), await page.getByText('No matching services').waitFor())],
  ['service', async (page) => (await open(page, '/services/shop/web'), await heading(page, 'Releases'), await page.getByText('still could not bind()').waitFor(), await charts(page)), { whole: true }],
  ['service-roll-back', async (page) => {
    await open(page, '/services/shop/web');
    await page.getByRole('button', { name: 'Roll back to release 2' }).first().click();
    await page.getByText(/^Roll shop\/web back from release/).waitFor();
  }],
  ['service-scale', async (page) => {
    // Away from the question that the screen before has asked.
    await open(page, '/services');
    await open(page, '/services/shop/web');
    await page.getByRole('button', { name: 'Scale' }).click();
    await page.getByRole('spinbutton', { name: 'Replicas' }).fill('5');
    await page.getByText('Scale shop/web to 5.').waitFor();
  }],
  ['service-project', async (page) => (await open(page, '/projects/shop'), await heading(page, 'Volumes'), await page.getByText('version 2, 24 bytes').waitFor({ state: 'attached' })), { whole: true }],
  ['service-deploy', async (page) => {
    await open(page, '/deploy?project=shop');
    await write(page, DEPLOYED);
    await page.getByLabel(/^TAG/).fill('1.30');
    await page.getByText('image nginx:1.29 → nginx:1.30').waitFor();
    await page.getByLabel('mail not set').waitFor({ state: 'hidden' });
  }, { whole: true }],
  ['service-deploy-wants', async (page) => {
    await open(page, '/deploy?project=shop');
    await write(page, `${DEPLOYED.replace('[db]', '[db, mail]')}  mail: {external: true}\n`);
    await page.getByLabel(/^TAG/).fill('1.30');
    await page.getByLabel('mail not set').waitFor();
  }, { whole: true }],
  ['service-deploy-wrong', async (page) => {
    await open(page, '/deploy?project=shop');
    await write(page, 'services:\n  web:\n    image: nginx:1.30\n    restrat: always\n');
    await page.getByText('1 error. It cannot be deployed with errors.').waitFor();
  }],
  ['service-deployments', async (page) => (await open(page, '/deployments'), await rows(page))],
  ['service-deployment-back', async (page) => (await open(page, '/deployments/5'), await heading(page, 'Deployment 5'), await page.getByText('image nginx:1.30-beta').waitFor()), { whole: true }],
  ['service-logs', async (page) => {
    await open(page, '/logs?project=shop');
    await page.getByText('following').waitFor();
    await page.getByText('checkpoint complete').last().waitFor();
  }],
  ['service-logs-search', async (page) => {
    await open(page, '/logs?project=shop&service=web&contains=502');
    await page.getByText('HTTP/1.1" 502').first().waitFor();
    await page.getByLabel('Timestamps').check();
  }],
  ['packages', async (page) => (await open(page, '/packages'), await page.getByText('linux/arm64').waitFor())],
  ['package', async (page) => (await open(page, '/packages/otelcol'), await page.getByText('1 of 1 agent applied').waitFor())],
  ['connections', async (page) => (await open(page, '/connections'), await page.getByText('/v1/logs').waitFor())],
  ['connection', async (page) => (await open(page, '/connections/monitoring'), await page.getByText('1 of 1 agent applied').waitFor())],
  ['connection-edit', async (page) => (await open(page, '/connections/monitoring'), await press(page, 'Edit'), await page.getByText('TLS, client certificate and proxy').first().click())],
  ['certificates', async (page, { sandbox }) => {
    await sandbox.api('PATCH', '/trust/policy', { require_approval: true, issue: 'token' });
    await sandbox.api('POST', '/trust/rules', { name: 'gateways', origin: 'token', selector: 'service.name=otelcol-gateway' });
    for (const n of [90, 91]) await sandbox.addAgent({ n, name: 'otelcol-store' });
    await sandbox.waitFor('/trust', ({ pending, registered }) => pending === 2 && registered === 1);
    await open(page, '/certificates');
    for (const n of [91, 9]) await rowOf(page, n).waitFor();
  }, { whole: true }],
  ['domains', async (page, { sandbox }) => (await addDomains(sandbox), await open(page, '/domains'), await page.getByText('DNS points to').waitFor()), { whole: true }],
  ['sources', async (page) => (await open(page, '/sources'), await page.getByText('No sources yet').waitFor())],
  ['mesh', async (page) => (await open(page, '/mesh'), await heading(page, 'Links from')), { whole: true }],
  ['work-builds', work('/builds', 'blog/api')],
  ['work-build', work('/tasks/BUILD', 'RUN go build')],
  ['work-jobs', work('/jobs', 'exit code 2'), { whole: true }],
  ['work-images', work('/images', 'blog/theme')],
  ['work-volumes', work('/backups', 'succeeded'), { whole: true }],
  ['work-data', work('/services/blog/app', 'succeeded'), { whole: true }],
  ['work-upgrades', work('/upgrades', /2 of \d hosts upgraded/)],
  ['work-terminal', work('/services/blog/app/terminal', 'Open shell')],
  ['pipelines', async (page, { sandbox }) => {
    await sandbox.api('POST', '/configs', { name: 'edge', description: 'Samples traces and forwards all signals', message: 'First version', files: [{ name: 'collector.yaml', body: EDGE }] });
    await sandbox.api('POST', '/assignments', { config: 'edge', selector: 'service.name=otelcol-vm', batch_percent: 100, strategy: { on_failure: 'pause' } });
    await sandbox.waitFor(`/agents/${uidOf(10)}`, ({ config }) => config.state === 'in sync');
    await sandbox.waitFor('/configs/edge', ({ agents }) => agents === 1);
    await open(page, '/configs/edge');
    await page.getByText('12.4K spans/s').waitFor();
  }],
  ['alerts', async (page) => (await open(page, '/alerts'), await rows(page))],
  ['holds', async (page) => (await open(page, '/alerts/holds'), await page.getByText('Nothing is held.').waitFor())],
  ['alert-rules', async (page) => (await open(page, '/alerts/rules'), await page.getByText('Host offline').waitFor())],
  ['activity', async (page) => (await open(page, '/activity?q=operator'), await page.getByTitle('config.revise').first().waitFor())],
  ['settings', async (page) => (await open(page, '/settings/tokens'), await page.getByText('dashboards').waitFor()), { whole: true }],
  ['settings-users', async (page) => (await open(page, '/settings'), await page.getByLabel('Role of viewer').waitFor())],
  ['settings-sign-in', async (page) => (await open(page, '/settings/sign-in'), await heading(page, 'How users sign in'))],
  ['settings-server', async (page) => (await open(page, '/settings/server'), await heading(page, 'Cluster'))],
  ['connect', async (page) => {
    await open(page, '/connect');
    await page.getByRole('button', { name: 'Create token' }).click();
    await page.getByText(/^export OPAMP_TOKEN=/).waitFor();
  }, { whole: true }],
  ['no-such-page', async (page) => (await open(page, '/somewhere'), await heading(page, 'Page not found'))],
  ['keys', async (page) => (await open(page, '/'), await heading(page, 'Versions'), await page.keyboard.press('?'), await page.getByRole('dialog', { name: 'Keyboard shortcuts' }).waitFor())],
];

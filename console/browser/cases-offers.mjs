// Packages, connection settings, own telemetry and enrolment token rotation.
import assert from 'node:assert/strict';
import { ALL_CAPABILITIES } from '../sandbox/agent.mjs';
import { onNthOffer } from '../sandbox/sample-fleet.mjs';
import { signInTo } from './chromium.mjs';
import { confirm, look, open, pauseWithoutSoak, press, rejected, summary, uidOf, unfold } from './steps.mjs';

const addAgents = (server) => Promise.all([1, 2].map((n) => server.addAgent({ n, name: `edge-${n}`, capabilities: ALL_CAPABILITIES })));

async function chooseFile(page, version, content = `build ${version}`) {
  await page.getByRole('textbox', { name: 'Version' }).fill(version);
  await page.getByLabel('Platform').fill('linux/amd64');
  await page.getByLabel('File').setInputFiles({ name: 'otelcol', mimeType: 'application/octet-stream', buffer: Buffer.from(content) });
}

async function assignToBoth(page, what) {
  await page.getByRole('link', { name: 'Assign to agents' }).click();
  await pauseWithoutSoak(page);
  await press(page, 'Assign to 2 agents');
  await summary(page, `${what} is assigned. 2 of 2 agents applied.`);
}

async function packageRollout(page, server) {
  const agents = await addAgents(server);
  const installed = () => agents.map(({ state }) => state.downloads.otelcol);
  await signInTo(page, server, '/packages');
  await press(page, 'Upload package');
  await page.getByLabel('Name').fill('otelcol');
  await chooseFile(page, '1.0.0');
  await look(page, 'the upload dialog');
  await confirm(page, 'Upload');
  await assignToBoth(page, 'package/otelcol version 1.0.0');
  assert.deepEqual(installed(), ['build 1.0.0', 'build 1.0.0']);

  await page.getByRole('link', { name: 'package/otelcol', exact: true }).click();
  await press(page, 'Upload version');
  await chooseFile(page, '1.0.0', 'different content');
  await rejected(page, 409, () => press(page, 'Upload'));
  await chooseFile(page, '1.1.0');
  await confirm(page, 'Upload');
  const failing = onNthOffer(agents, 2, { error: 'no space left on device' });
  await page.getByRole('link', { name: 'Roll out version 1.1.0' }).click();
  await confirm(page, 'Roll out to 2 agents');
  await page.getByRole('alert').getByText('no space left on device').waitFor();
  assert.deepEqual(installed().sort(), ['build 1.0.0', 'build 1.1.0']);
  (await failing).state.error = null;
  await press(page, 'Roll back to version 1.0.0');
  await confirm(page, 'Roll back 2 agents');
  await summary(page, 'version 1.0.0 is assigned. 2 of 2 agents applied.');
  assert.deepEqual(installed(), ['build 1.0.0', 'build 1.0.0']);
  await open(page, `/agents/${uidOf(1)}`);
  await page.getByRole('row', { name: 'package/otelcol version 1.0.0 in sync' }).waitFor();
  await (await unfold(page, 'Packages')).getByRole('row', { name: /^otelcol .*installed/ }).waitFor();
  await open(page, '/packages/otelcol');
  await press(page, 'Delete version 1.1.0');
  await confirm(page, 'Delete');
  await summary(page, 'with 1 version.');
}

async function ownTelemetry(page, server) {
  const [agent] = await addAgents(server);
  const metrics = page.getByRole('group', { name: 'Metrics' });
  await signInTo(page, server, '/connections');
  await press(page, 'New connection settings');
  await page.getByLabel('Name', { exact: true }).fill('monitoring');
  await metrics.getByLabel('Endpoint').fill('https://otlp.example.net/v1/metrics');
  await metrics.getByLabel('Headers', { exact: true }).fill('Authorization=Bearer plain-text');
  await rejected(page, 422, () => press(page, 'Save'));
  await metrics.getByLabel('Headers', { exact: true }).fill('X-Tenant=edge');
  await confirm(page, 'Save');
  await assignToBoth(page, 'connection/monitoring revision 1');

  await page.getByRole('link', { name: 'connection/monitoring', exact: true }).click();
  await press(page, 'Edit');
  await metrics.getByLabel('Endpoint').fill('https://new.example.net/v1/metrics');
  await confirm(page, 'Save');
  await page.getByRole('link', { name: 'Roll out revision 2' }).click();
  await confirm(page, 'Roll out to 2 agents');
  await summary(page, 'revision 2 is assigned. 2 of 2 agents applied.');
  const { destinationEndpoint, headers } = agent.state.connectionSettings.ownMetrics;
  assert.deepEqual([destinationEndpoint, headers.headers], ['https://new.example.net/v1/metrics', [{ key: 'X-Tenant', value: 'edge' }]]);
  await open(page, '/connections/monitoring/revisions/1');
  await page.getByText('https://otlp.example.net/v1/metrics').waitFor();
}

async function tokenRotation(page, server) {
  const [online, offline] = await addAgents(server);
  offline.close();
  await signInTo(page, server, '/settings/tokens');
  await press(page, /^Rotate the enrolment token/);
  await confirm(page, 'Rotate token');
  await page.getByText('1 agent moved, 1 still on the old token.').waitFor();
  await page.getByText(online.state.token).waitFor();
  await offline.connect(server.server);
  await page.getByText('2 agents moved, 0 still on the old token.').waitFor();
  await press(page, 'Revoke old token');
  await confirm(page, 'Revoke token and disconnect 0 agents');
  await page.getByText('still on the old token').waitFor({ state: 'detached' });
  await server.waitFor('/overview', ({ agents }) => agents.connected === 2);
}

export const offerCases = [
  ['offers: a package is uploaded and rolled out, pauses at a failure and is rolled back', packageRollout, { empty: true, refusals: [409] }],
  ['offers: only an admin has the server download a package from any URL', async (page, server) => {
    const path = `/packages/mirrored/versions/1?url=${server.url}/mark.svg`;
    await assert.rejects(server.api('PUT', path, {}, 'operator'), /"status":403/);
    assert.equal((await server.api('PUT', path, {})).versions[0].files[0].signed, false);
  }],
  ['offers: an own telemetry destination is created, assigned and changed', ownTelemetry, { empty: true, refusals: [422] }],
  ['offers: an enrolment token is rotated without locking out an offline agent', tokenRotation, { empty: true }],
];

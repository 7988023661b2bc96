// The report of an agent: an agent that reports nothing, one that reports all, the Collector's extension.
import { render } from '@testing-library/svelte';
import { expect, test } from 'vitest';
import { detail, summary } from '../testing/agents';
import AgentReport from './AgentReport.svelte';

test('what was not reported says so', async () => {
  const { getByText, queryByText, rerender } = render(AgentReport, { agent: detail({ description: { identifying: [], non_identifying: [] }, capabilities: [] }) });
  getByText('The agent reports no health.');
  expect(queryByText('Packages')).toBeNull();
  await rerender({ tab: 'effective' });
  getByText('The agent does not report its effective configuration.');
});

test('s18 masked secrets are noted, and what is not text is not shown as text', () => {
  const files = [
    { name: '', content_type: 'text/yaml', body: 'a: 1', redacted: true, encoding: 'utf8' as const },
    { name: 'key.p12', content_type: '', body: 'AAECAw==', redacted: false, encoding: 'base64' as const },
  ];
  const { getByText, getAllByText } = render(AgentReport, { tab: 'effective', agent: detail({ effective_config: { files, hash: 'ff' } }) });
  getByText('unnamed file');
  expect(getAllByText(/secrets are masked; the agent/)).toHaveLength(1);
  getByText('Binary file: 4 bytes.');
});

test('a failed configuration shows the reason, unknown capabilities their bits', async () => {
  const { getByText, rerender } = render(AgentReport, {
    agent: detail({ config: { ...summary().config, state: 'failed', config: 'web', revision: 3, reason: 'exit code 1' }, unknown_capability_bits: '9223372036854972416', custom_capabilities: ['net.example.pause'] }),
  });
  getByText('exit code 1');
  await rerender({ tab: 'details' });
  getByText(/bits 0x8000000000030000/);
  getByText('net.example.pause');
});

test("the Collector's extension is told how to become configurable", () => {
  const { getByText } = render(AgentReport, { agent: detail({ name: 'otelcol', capabilities: ['ReportsStatus', 'ReportsEffectiveConfig'] }) });
  getByText('This agent is read-only.');
  getByText('How to run it under the supervisor');
});

test("the details say whether the server's messages are signed", async () => {
  const { getByText, rerender } = render(AgentReport, { tab: 'details', agent: detail() });
  getByText('Not signed');
  await rerender({ agent: detail({ signed_messages: true }) });
  getByText('Signed');
});

test('a package that could not be uninstalled says so', () => {
  const packages = { tool: { status: 'uninstallfailed', agent_has_version: '1', error: 'in use' } };
  const { getByText } = render(AgentReport, { agent: detail({ package_statuses: { packages } }) });
  getByText('uninstall failed');
});

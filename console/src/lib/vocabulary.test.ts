// What the editor knows of the fleet's components, and the starters in the fleet's spelling.
import { expect, test } from 'vitest';
import { draftPipelines } from './draft-yaml';
import { STARTERS, starterText } from './starters';
import { locate, Vocabulary } from './vocabulary';

const tree = { receivers: { components: { host_metrics: {}, otlp: {} } }, exporters: { components: { otlp_grpc: {} } } };
const fleet = new Vocabulary([{ components: { hash: '', tree }, effective_config: null }]);
const warnings = (vocabulary: Vocabulary, body: string) => vocabulary.problems({ name: '', body }).map(({ line, message }) => `${line}: ${message}`);

test("a renamed component's old name is no warning, and neither is a header or an unknown setting", () => {
  expect(warnings(fleet, 'receivers:\n  hostmetrics/a:\n    root_path: /\nexporters:\n  otlp:\n    headers: {keys: a}\n')).toEqual([]);
});

test('without a fleet, only likely typos are warnings', () => {
  expect(warnings(new Vocabulary(), 'receivers:\n  kafka:\n  hostmetric:\n  hostmetrics:\n    collection_intervall: 1s\n')).toEqual([
    '3: "hostmetric" may be a typo; did you mean "hostmetrics"?', '5: "collection_intervall" may be a typo; did you mean "collection_interval"?',
  ]);
});

test("a starter uses the fleet's names, and quotes what the user entered", () => {
  const body = starterText(STARTERS[0]!, '', { kind: 'otlp', endpoint: 'https://a.example #1', header: 'api-key', secret: 'KEY' }, (kind, name) => fleet.find(kind, name) ?? name);
  expect(body).toContain('endpoint: "https://a.example #1"\n    headers:\n      api-key: ${secret:KEY}');
  expect(draftPipelines([{ name: '', body }])).toMatchObject([{ name: 'metrics', receivers: [{ id: 'host_metrics' }], exporters: [{ id: 'otlp_grpc' }] }]);
});

test("a Collector's error is placed at the key in the component that it names", () => {
  const body = 'exporters:\n  otlp:\n    endpoint: a\n  debug:\n    endpoint: b\n';
  const error = `'exporters' error reading configuration for "debug": decoding failed due to the following error(s):\n\n'' has invalid keys: endpoint`;
  expect(locate(error, [{ name: 'a.yaml', body }])).toMatchObject([{ file: 'a.yaml', line: 5, message: 'the agent does not know the key "endpoint"' }]);
});

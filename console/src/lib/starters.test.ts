// Starters give data that a backend can use.
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import { STARTERS, starterText } from './starters';
import { valueAt } from './yaml-edit';

const text = (id: string): string => starterText(STARTERS.find((one) => one.id === id)!, 'a', { kind: 'datadog', endpoint: 'example.test', header: '', secret: 'KEY' });

test.each([['host-metrics', 'metrics'], ['log-files', 'logs']])('%s names its host', (id, signal) => {
  expect(valueAt(text(id), ['processors', 'resource', 'attributes'])).toMatchObject([{ key: 'host.name' }]);
  expect(valueAt(text(id), ['service', 'pipelines', signal, 'processors'])).toContain('resource');
});

test('the exporter batches, within the limit of its vendor', () => {
  expect(valueAt(text('otlp-gateway'), ['exporters', 'datadog', 'sending_queue', 'batch'])).toMatchObject({ min_size: 1000, max_size: 1000 });
});

test('the interop tests run every starter as the console writes it', async () => {
  const destination = { kind: 'otlphttp', endpoint: 'http://BACKEND', header: 'api-key', secret: 'KEY', queue: '/DIRECTORY/queue' } as const;
  const lines = STARTERS.map((starter) => JSON.stringify([starter.id, parse(starterText(starter, starter.input?.initial ?? '', destination))]));
  await expect(`${lines.join('\n')}\n`).toMatchFileSnapshot('../../../interop/tests/starters.jsonl');
});

test('Datadog gets APM statistics of all spans, and each sampled span once', () => {
  expect(valueAt(text('trace-sampling'), ['service', 'pipelines'])).toMatchObject({
    'traces/all': { receivers: ['otlp'], processors: ['memory_limiter'], exporters: ['datadog/connector'] },
    traces: { receivers: ['datadog/connector'], processors: ['memory_limiter', 'tail_sampling'], exporters: ['datadog'] },
    'metrics/apm': { receivers: ['datadog/connector'], exporters: ['datadog'] },
  });
});

test.each([
  ['0.0.0.0', '0.0.0.0:4317', '0.0.0.0:4318'], ['127.0.0.1:47160', '127.0.0.1:47160', '127.0.0.1:47161'], [':5317', ':5317', ':5318'], ['5317', 'localhost:5317', 'localhost:5318'],
  ['::1', '[::1]:4317', '[::1]:4318'], ['[::]:5317', '[::]:5317', '[::]:5318'], ['http://gw.test:4318/', 'gw.test:4317', 'gw.test:4318'], ['${env:IP}', '${env:IP}:4317', '${env:IP}:4318'],
])('a gateway at %s listens on %s and %s', (address, grpc, http) => {
  const body = starterText(STARTERS.find(({ id }) => id === 'otlp-gateway')!, address, { kind: 'debug', endpoint: '', header: '', secret: '' });
  expect(valueAt(body, ['receivers', 'otlp', 'protocols'])).toEqual({ grpc: { endpoint: grpc }, http: { endpoint: http } });
});

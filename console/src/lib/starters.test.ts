// Starters give data that a backend can use.
import { expect, test } from 'vitest';
import { STARTERS, starterText } from './starters';
import { valueAt } from './yaml-edit';

const text = (id: string): string => starterText(STARTERS.find((one) => one.id === id)!, 'a', { kind: 'datadog', endpoint: 'example.test', header: '', secret: 'KEY' });

test.each([['host-metrics', 'metrics'], ['log-files', 'logs']])('%s names its host', (id, signal) => {
  expect(valueAt(text(id), ['processors', 'resource', 'attributes'])).toMatchObject([{ key: 'host.name' }]);
  expect(valueAt(text(id), ['service', 'pipelines', signal, 'processors'])).toContain('resource');
});

test('Datadog gets APM statistics of all spans, and each sampled span once', () => {
  expect(valueAt(text('trace-sampling'), ['service', 'pipelines'])).toMatchObject({
    'traces/all': { receivers: ['otlp'], processors: ['memory_limiter', 'batch'], exporters: ['datadog/connector'] },
    traces: { receivers: ['datadog/connector'], processors: ['memory_limiter', 'tail_sampling', 'batch'], exporters: ['datadog'] },
    'metrics/apm': { receivers: ['datadog/connector'], exporters: ['datadog'] },
  });
});

// The pipeline graph: rates, losses, changes and connectors.
import { render } from '@testing-library/svelte';
import { expect, test } from 'vitest';
import type { Pipeline, PipelineNode } from '../lib/pipelines';
import PipelineGraph from './PipelineGraph.svelte';

const node = (id: string, kind: PipelineNode['kind'], more: Partial<PipelineNode> = {}): PipelineNode => ({ id, kind, change: null, health: null, throughput: null, ...more });
const pipeline = (name: string, parts: Partial<Pipeline>): Pipeline => ({ name, signal: name, change: null, health: null, receivers: [], processors: [], exporters: [], ...parts });

test('each component shows its rate, losses, health and change, and a connector its other end', () => {
  const idle = { accepted: 0, refused: 0, sent: 0, failed: 0, queued: 0 };
  const failing = { health: { healthy: false, status: '', error: 'HTTP 429' }, throughput: { ...idle, failed: 40, queued: 7 } };
  const pipelines = [
    pipeline('traces', {
      receivers: [node('otlp', 'receiver', { throughput: { ...idle, accepted: 1234 } })],
      processors: [node('batch', 'processor', { change: 'removed' })],
      exporters: [node('otlphttp', 'exporter', failing), node('count', 'connector')],
    }),
    pipeline('metrics', { receivers: [node('count', 'connector', { change: 'added' })] }),
  ];
  const items = render(PipelineGraph, { pipelines }).getAllByRole('listitem');
  expect(items.map((item) => item.textContent.replace(/\s+/g, ' ').trim())).toEqual([
    'receiver otlp 1.23K spans/s', 'processor batch removed', 'exporter otlphttp unhealthy 0 spans/s 40/s failed 7 queued HTTP 429',
    'connector to metrics count', 'connector from traces count added',
  ]);
});

// The pipeline graph: rates, losses, changes and connectors.
import { render } from '@testing-library/svelte';
import { expect, test } from 'vitest';
import type { Pipeline, PipelineNode } from '../lib/pipelines';
import PipelineGraph from './PipelineGraph.svelte';

const node = (id: string, kind: PipelineNode['kind'], more: Partial<PipelineNode> = {}): PipelineNode => ({ id, kind, change: null, health: null, throughput: null, ...more });
const pipeline = (name: string, parts: Partial<Pipeline>): Pipeline => ({ name, signal: name, change: null, health: null, receivers: [], processors: [], exporters: [], ...parts });

test('components appear once, with losses, health and changes, and rates are on the edges', () => {
  const idle = { accepted: 0, refused: 0, sent: 0, failed: 0, queued: 0 };
  const failing = { health: { healthy: false, status: '', error: 'HTTP 429' }, throughput: { ...idle, failed: 40, queued: 7 } };
  const pipelines = [
    pipeline('traces', {
      receivers: [node('otlp', 'receiver', { throughput: { ...idle, accepted: 1234 } })],
      processors: [node('batch', 'processor', { change: 'removed' })],
      exporters: [node('otlphttp', 'exporter', failing), node('count', 'connector')],
    }),
    pipeline('metrics', { receivers: [node('count', 'connector', { change: 'added' })], exporters: [node('otlphttp', 'exporter')] }),
  ];
  const { getAllByRole, getAllByTitle } = render(PipelineGraph, { pipelines });
  const texts = (elements: HTMLElement[]) => elements.map((one) => one.textContent.replace(/\s+/g, ' ').trim());
  expect(texts(getAllByRole('listitem'))).toEqual([
    'receiver otlp', 'pipeline traces batch removed', 'exporter unhealthy otlphttp 40 spans/s failed 7 queued HTTP 429', 'connector changed count', 'pipeline metrics',
  ]);
  expect(texts(getAllByTitle(/^From/))).toEqual(['From receiver otlp to pipeline traces: 1.23K spans/s', 'From pipeline traces to exporter otlphttp: 0 spans/s']);
});

// A Collector's pipelines as the API describes them, and what the graph says about each component.
import type { Schema } from './openapi';
import { compact } from './text';

export type Health = Schema['PipelineHealth'];
export type PipelineNode = Schema['PipelineNode'];
export type Pipeline = Schema['Pipeline'];
export type Graph = Schema['PipelineGraph'];

export type Role = 'receivers' | 'processors' | 'exporters';

const UNITS: Record<string, string> = { traces: 'spans', metrics: 'points', logs: 'records' };

/** A component's rate first, then whatever it loses or holds back. */
export function rates({ throughput }: PipelineNode, role: Role, signal: string): { text: string; loss: boolean }[] {
  if (!throughput) return [];
  const { accepted, sent, refused, failed, queued } = throughput;
  return [
    { text: `${compact(role === 'receivers' ? accepted : sent)} ${UNITS[signal] ?? 'items'}/s`, loss: false },
    ...Object.entries({ refused, failed }).flatMap(([word, rate]) => (rate > 0 ? [{ text: `${compact(rate)}/s ${word}`, loss: true }] : [])),
    ...(queued > 0 ? [{ text: `${compact(queued)} queued`, loss: false }] : []),
  ];
}

/** The pipelines at the other end of a connector: "to metrics/spans", or "from traces". */
export function connects(node: PipelineNode, role: Role, pipelines: Pipeline[]): string | null {
  const [word, otherEnd] = role === 'exporters' ? (['to', 'receivers'] as const) : (['from', 'exporters'] as const);
  const names = pipelines.filter((pipeline) => pipeline[otherEnd].some(({ id, change }) => id === node.id && change !== 'removed')).map(({ name }) => name);
  return node.kind === 'connector' && names.length > 0 ? `${word} ${names.join(', ')}` : null;
}

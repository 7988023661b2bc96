// The pipelines of a draft, read in the browser so that the graph can follow the text.
import { parseDocument } from 'yaml';
import type { DraftFile } from './configs';
import type { Pipeline, PipelineNode } from './pipelines';

const mapOf = (value: unknown): Record<string, unknown> => (typeof value === 'object' && value !== null ? (value as Record<string, unknown>) : {});

export const isYaml = (name: string): boolean => name === '' || /\.ya?ml$/.test(name);

/** null while a file is not valid YAML. A pipeline's keys in later files replace those in earlier ones. */
export function draftPipelines(files: DraftFile[]): Pipeline[] | null {
  const documents = files.filter(({ name }) => isYaml(name)).map(({ body }) => parseDocument(body, { merge: true }));
  let configs: Record<string, unknown>[];
  try {
    if (documents.some(({ errors }) => errors.length > 0)) return null;
    configs = documents.map((document) => mapOf(document.toJS()));
  } catch {
    // An alias that cannot be resolved.
    return null;
  }
  const connectors = configs.flatMap((config) => Object.keys(mapOf(config.connectors)));
  const nodes = (ids: unknown, kind: PipelineNode['kind']): PipelineNode[] =>
    (Array.isArray(ids) ? ids.map(String) : []).map((id) => ({ id, kind: kind !== 'processor' && connectors.includes(id) ? 'connector' : kind, change: null, health: null, throughput: null }));
  const all = new Map<string, Record<string, unknown>>();
  for (const [name, parts] of configs.flatMap((config) => Object.entries(mapOf(mapOf(config.service).pipelines)))) all.set(name, { ...all.get(name), ...mapOf(parts) });
  return [...all].map(([name, parts]) => ({
    name, signal: name.split('/')[0] ?? '', change: null, health: null,
    receivers: nodes(parts.receivers, 'receiver'), processors: nodes(parts.processors, 'processor'), exporters: nodes(parts.exporters, 'exporter'),
  }));
}

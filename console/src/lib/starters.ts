// Starter configurations for the Collector, completed with a destination.
import { Document, isSeq, visit } from 'yaml';
import { exporterOf, presetOf, type Destination } from './destinations';

type Components = Record<string, object>;

export interface Starter {
  id: string;
  title: string;
  description: string;
  /** The one value that it asks for. */
  input?: { label: string; initial: string; hint?: string };
  /** Each pipeline also gets memory_limiter first, and, unless it is internal, the destination last. */
  build: (input: string, storage: string | null) => {
    receivers: Components; processors?: Components; connectors?: Components;
    pipelines: Record<string, { receivers: string[]; processors?: string[]; exporters?: string[]; isInternal?: boolean }>;
  };
}

/** These receivers do not say which machine they read. The server fills in the name that each agent reports. */
const HOST_NAME = { resource: { attributes: [{ key: 'host.name', value: '${attr:host.name}', action: 'insert' }] } };
const APM_STATS = 'datadog/connector';
const LISTEN = { label: 'Listen address', initial: 'localhost', hint: 'gRPC listens on its port, or on 4317, and HTTP on the next one.' };
const allSignals = (processors: string[] = []) => Object.fromEntries(['traces', 'metrics', 'logs'].map((signal) => [signal, { receivers: ['otlp'], processors }]));
const listOf = (text: string): string[] => text.split(',').map((part) => part.trim()).filter(Boolean);

/** Takes a host, `HOST:PORT`, `:PORT`, a port, a URL or an IPv6 address. */
function otlp(address: string): Components {
  const bare = address.replace(/^\w+:\/\//, '').replace(/\/.*$/, '').replace(/^(\d+)$/, 'localhost:$1');
  const [, host = bare, given = '4317'] = /^(\[.*\]|\$\{.*\}|[^:]*)(?::(\d+))?$/.exec(bare) ?? [undefined, `[${bare}]`];
  // 4318 is OTLP's port for HTTP, and 65535 has no next one.
  const port = Number(given) - (['4318', '65535'].includes(given) ? 1 : 0);
  return { otlp: { protocols: { grpc: { endpoint: `${host}:${port}` }, http: { endpoint: `${host}:${port + 1}` } } } };
}

export const STARTERS: Starter[] = [
  {
    id: 'host-metrics', title: 'Host metrics', description: 'CPU, memory, load, disk and network of the machine.',
    build: () => ({
      receivers: { hostmetrics: { collection_interval: '10s', scrapers: { cpu: {}, memory: {}, load: {}, disk: {}, network: {} } } },
      processors: HOST_NAME,
      pipelines: { metrics: { receivers: ['hostmetrics'], processors: ['resource'] } },
    }),
  },
  {
    id: 'log-files', title: 'Log files', description: 'New lines of the files that match a pattern.', input: { label: 'Files', initial: '/var/log/*.log' },
    build: (files, storage) => ({
      receivers: { filelog: { include: listOf(files), start_at: 'end', include_file_path: true, ...(storage && { storage }) } },
      processors: HOST_NAME,
      pipelines: { logs: { receivers: ['filelog'], processors: ['resource'] } },
    }),
  },
  {
    id: 'otlp-gateway', title: 'OTLP gateway', description: 'Traces, metrics and logs from your applications.', input: LISTEN,
    build: (address) => ({ receivers: otlp(address), pipelines: allSignals() }),
  },
  {
    id: 'prometheus', title: 'Prometheus scrape', description: 'Metrics from /metrics endpoints, every 30 seconds.', input: { label: 'Targets', initial: 'localhost:9100' },
    build: (targets) => ({
      receivers: { prometheus: { config: { scrape_configs: [{ job_name: 'targets', scrape_interval: '30s', static_configs: [{ targets: listOf(targets) }] }] } } },
      pipelines: { metrics: { receivers: ['prometheus'] } },
    }),
  },
  {
    id: 'trace-sampling', title: 'Trace sampling', description: 'Keeps failed and slow traces, and 10% of the rest.', input: LISTEN,
    build: (address) => ({
      receivers: otlp(address),
      processors: {
        tail_sampling: {
          decision_wait: '10s',
          policies: [
            { name: 'errors', type: 'status_code', status_code: { status_codes: ['ERROR'] } },
            { name: 'slow', type: 'latency', latency: { threshold_ms: 1000 } },
            { name: 'sample', type: 'probabilistic', probabilistic: { sampling_percentage: 10 } },
          ],
        },
      },
      pipelines: { traces: { receivers: ['otlp'], processors: ['tail_sampling'] } },
    }),
  },
  {
    id: 'span-metrics', title: 'Span metrics', description: 'Traces, with request rate, errors and duration derived from them.', input: LISTEN,
    build: (address) => ({
      receivers: otlp(address), connectors: { spanmetrics: {} },
      pipelines: { traces: { receivers: ['otlp'], exporters: ['spanmetrics'] }, metrics: { receivers: ['spanmetrics'] } },
    }),
  },
  {
    id: 'scrub-attributes', title: 'Scrub attributes', description: 'A gateway that removes email addresses and credentials from attributes.', input: LISTEN,
    build: (address) => ({
      receivers: otlp(address),
      processors: { attributes: { actions: ['user.email', 'http.request.header.authorization', 'http.request.header.cookie'].map((key) => ({ key, action: 'delete' })) } },
      pipelines: allSignals(['attributes']),
    }),
  },
];

/** Datadog's exporter computes no APM statistics. Its connector does, and must see the spans before they are sampled. */
function withApmStats(built: ReturnType<Starter['build']>): ReturnType<Starter['build']> {
  const { traces, ...others } = built.pipelines;
  if (!traces) return built;
  const steps = (samples: boolean): string[] => (traces.processors ?? []).filter((name) => (name === 'tail_sampling') === samples);
  const pipelines = {
    'traces/all': { receivers: traces.receivers, processors: steps(false), exporters: [APM_STATS], isInternal: true },
    traces: { ...traces, receivers: [APM_STATS], processors: steps(true) },
    'metrics/apm': { receivers: [APM_STATS] },
  };
  return { ...built, connectors: { ...built.connectors, [APM_STATS]: {} }, pipelines: { ...pipelines, ...others } };
}

/** The starter as YAML. `spell` gives a component's name as the fleet's Collectors have it. */
export function starterText(starter: Starter, input: string, destination: Destination, spell: (kind: string, name: string) => string = (_, name) => name): string {
  const { exporter, deltas } = presetOf(destination);
  const directory = exporter === 'debug' ? '' : (destination.queue?.trim() ?? '');
  const storage = directory ? spell('extensions', 'file_storage') : null;
  const built = starter.build(input.trim(), storage);
  const { receivers, processors, connectors, pipelines } = exporter === 'datadog' ? withApmStats(built) : built;
  const toDeltas: Components = deltas && 'metrics' in pipelines ? { cumulativetodelta: {} } : {};
  const named = (kind: string) => (name: string): string => (name === APM_STATS ? name : spell(connectors && name in connectors ? 'connectors' : kind, name));
  const section = (kind: string, components?: Components) => components && { [kind]: Object.fromEntries(Object.entries(components).map(([name, settings]) => [named(kind)(name), settings])) };
  const document = new Document({
    ...(storage && { extensions: { [storage]: { directory, create_directory: true } } }),
    ...section('receivers', receivers),
    ...section('processors', { memory_limiter: { check_interval: '1s', limit_percentage: 75, spike_limit_percentage: 15 }, ...processors, ...toDeltas }),
    ...section('connectors', connectors),
    ...section('exporters', { [exporter]: exporterOf(destination, storage) }),
    service: {
      ...(storage && { extensions: [storage] }),
      pipelines: Object.fromEntries(Object.entries(pipelines).map(([signal, pipeline]) => [signal, {
        receivers: pipeline.receivers.map(named('receivers')),
        processors: ['memory_limiter', ...(pipeline.processors ?? []), ...Object.keys(signal === 'metrics' ? toDeltas : {})].map(named('processors')),
        exporters: [...(pipeline.isInternal ? [] : [exporter]), ...(pipeline.exporters ?? [])].map(named('exporters')),
      }])),
    },
  }, { aliasDuplicateObjects: false });
  visit(document, (_, node) => {
    if (isSeq(node)) node.flow = node.items.every((item) => typeof item === 'object' && item !== null && 'value' in item);
  });
  return document.toString({ flowCollectionPadding: false, lineWidth: 0 });
}

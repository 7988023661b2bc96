// Where a starter sends its data: plain OTLP, or a vendor with the endpoint and header that it documents.

export interface Preset {
  label: string;
  exporter: 'debug' | 'otlphttp' | 'otlp' | 'datadog';
  /** The usual endpoint, or for Datadog the site. */
  endpoint?: string;
  example?: string;
  /** A vendor's header for its key, and what precedes the key. */
  header?: [name: string, prefix: string];
  /** Which endpoint and key to enter. */
  hint?: string;
  /** The most records in one request, where the vendor limits its size. */
  batch?: number;
  /** Whether it rejects cumulative sums and histograms. */
  deltas?: boolean;
}

export const DESTINATIONS = {
  otlphttp: { label: 'OTLP over HTTP', exporter: 'otlphttp', example: 'https://otlp.example.com:4318' },
  otlp: { label: 'OTLP over gRPC', exporter: 'otlp', example: 'https://otlp.example.com:4317' },
  debug: { label: "The Collector's log, to try it out", exporter: 'debug' },
  datadog: { label: 'Datadog', exporter: 'datadog', endpoint: 'datadoghq.com', batch: 1000, hint: 'Enter your site, such as datadoghq.eu, and an API key. The Collector needs the datadog exporter.' },
  dynatrace: {
    label: 'Dynatrace', exporter: 'otlphttp', example: 'https://ENVIRONMENT.live.dynatrace.com/api/v2/otlp', header: ['Authorization', 'Api-Token '], deltas: true,
    hint: 'The key is an access token with the ingest scopes for traces, metrics and logs.',
  },
  elastic: { label: 'Elastic Cloud', exporter: 'otlphttp', example: 'https://PROJECT.ingest.REGION.elastic.cloud', header: ['Authorization', 'ApiKey '], hint: 'Enter the managed OTLP endpoint and an encoded API key.' },
  grafana: {
    label: 'Grafana Cloud', exporter: 'otlphttp', example: 'https://otlp-gateway-ZONE.grafana.net/otlp', header: ['Authorization', 'Basic '],
    hint: "The key is INSTANCE_ID:TOKEN in base64, as the stack's OpenTelemetry page shows it after Basic.",
  },
  honeycomb: { label: 'Honeycomb', exporter: 'otlphttp', endpoint: 'https://api.honeycomb.io', header: ['x-honeycomb-team', ''], hint: 'In the EU, the endpoint is https://api.eu1.honeycomb.io. Use an ingest key.' },
  newrelic: { label: 'New Relic', exporter: 'otlphttp', endpoint: 'https://otlp.nr-data.net', header: ['api-key', ''], batch: 1000, hint: 'In the EU, the endpoint is https://otlp.eu01.nr-data.net. Use a license key.' },
} satisfies Record<string, Preset>;

export interface Destination {
  kind: keyof typeof DESTINATIONS;
  endpoint: string;
  /** The header for plain OTLP. */
  header: string;
  /** The name of the secret that holds the key; empty for no authentication. */
  secret: string;
  /** The directory of a persistent queue. Without one, the queue is in memory. */
  queue?: string;
}

/** Muster's supervisor lets a Collector write here. */
export const QUEUE_DIRECTORY = '/var/lib/muster-supervisor/data/queue';

/** The Collector's default size of a batch. */
const BATCH = 8192;
/** The queue counts records. By default it holds 1,000 requests, which small ones would fill within seconds of an outage. */
const QUEUE_SIZE = 1_000_000;

export const presetOf = ({ kind }: Pick<Destination, 'kind'>): Preset => DESTINATIONS[kind];

/** The exporter's settings. `storage` is the extension that holds its queue. */
export function exporterOf(destination: Destination, storage: string | null): object {
  const { exporter, header, batch = BATCH } = presetOf(destination);
  if (exporter === 'debug') return { verbosity: 'basic' };
  const [endpoint, key, own] = [destination.endpoint.trim(), `\${secret:${destination.secret}}`, destination.header.trim()];
  const [name, prefix] = header ?? [own, own.toLowerCase() === 'authorization' ? 'Bearer ' : ''];
  const target = exporter === 'datadog' ? { api: { site: endpoint, key } } : { endpoint, ...(destination.secret && { headers: { [name]: prefix + key } }) };
  const queue = { ...(storage && { storage }), sizer: 'items', queue_size: QUEUE_SIZE, batch: { flush_timeout: '200ms', min_size: batch, max_size: batch } };
  // By default, the Collector gives a request up after five minutes, even if it is on disk.
  return { ...target, sending_queue: queue, ...(storage && { retry_on_failure: { max_elapsed_time: 0 } }) };
}

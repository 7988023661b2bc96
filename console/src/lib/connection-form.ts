// Converts between connection settings and the flat text fields of their form.
import { ApiError } from './api';
import { destinationsOf, type ConnectionKind, type Destination, type Settings } from './connections';

export interface Field {
  /** "key", or "group.key" for an advanced field. */
  path: string;
  label: string;
  type: 'text' | 'pem' | 'number' | 'flag' | 'pairs' | 'list';
  /** The kind, or the one destination, that has this field. */
  only?: ConnectionKind | 'own_metrics';
  example?: string;
}

export const FIELDS: Field[] = [
  { path: 'this_server', label: 'Send to this server, for throughput and the telemetry gate', type: 'flag', only: 'own_metrics' },
  { path: 'endpoint', label: 'Endpoint', type: 'text' },
  { path: 'headers', label: 'Headers', type: 'pairs', example: 'Authorization=Bearer ${secret:NAME}' },
  { path: 'heartbeat_interval_seconds', label: 'Heartbeat interval (s)', type: 'number', only: 'opamp' },
  { path: 'other_settings', label: 'Other settings', type: 'pairs', only: 'other', example: 'key=value' },
  { path: 'tls.ca_pem', label: 'Trusted CA (PEM)', type: 'pem' },
  { path: 'tls.include_system_ca_certs', label: 'Also trust system CAs', type: 'flag' },
  { path: 'tls.insecure_skip_verify', label: 'Skip TLS verification (insecure)', type: 'flag' },
  { path: 'tls.min_version', label: 'Minimum TLS version', type: 'text', example: '1.2' },
  { path: 'tls.max_version', label: 'Maximum TLS version', type: 'text', example: '1.3' },
  { path: 'tls.cipher_suites', label: 'Cipher suites', type: 'list', example: 'one per line' },
  { path: 'certificate.cert', label: 'Client certificate (PEM)', type: 'pem' },
  { path: 'certificate.private_key', label: 'Private key', type: 'text', example: '${secret:NAME}' },
  { path: 'certificate.ca_cert', label: 'Issuing CA (PEM)', type: 'pem' },
  { path: 'proxy.url', label: 'Proxy URL', type: 'text', example: 'http://proxy.example.net:3128' },
  { path: 'proxy.connect_headers', label: 'Proxy headers', type: 'pairs', example: 'key=value' },
];
export const TITLES: Record<string, string> = { opamp: 'OpAMP server', own_metrics: 'Metrics', own_traces: 'Traces', own_logs: 'Logs' };
const NAMES = { opamp: ['opamp'], telemetry: ['own_metrics', 'own_traces', 'own_logs'], other: [''] };

export interface DestinationForm {
  name: string;
  /** By field path. Empty means unset. */
  values: Record<string, string>;
}

const lines = (text: string): string[] => text.split('\n').map((line) => line.trim()).filter(Boolean);

function format(value: unknown): string {
  if (value === undefined || value === null || value === false) return '';
  if (Array.isArray(value)) return value.join('\n');
  return typeof value === 'object' ? Object.entries(value).map((pair) => pair.join('=')).join('\n') : String(value);
}

function parse({ type, label }: Field, text: string): unknown {
  if (type === 'flag') return true;
  if (type === 'number') return Number(text);
  if (type === 'list') return lines(text);
  if (type !== 'pairs') return type === 'pem' ? text : text.trim();
  return Object.fromEntries(lines(text).map((line) => {
    const at = line.indexOf('=');
    if (at < 1) throw new ApiError(422, 'invalid input', `${label}: write one key=value per line.`);
    return [line.slice(0, at).trim(), line.slice(at + 1).trim()];
  }));
}

export function destinationForm(name: string, destination: Destination = {}): DestinationForm {
  const at = (path: string): unknown => path.split('.').reduce<unknown>((node, key) => (node as Record<string, unknown> | null)?.[key], destination);
  return { name, values: Object.fromEntries(FIELDS.map(({ path }) => [path, format(at(path))])) };
}

export function toForm(kind: ConnectionKind, settings: Settings = {}): DestinationForm[] {
  const existing = new Map(destinationsOf(settings));
  const names = kind === 'other' && existing.size > 0 ? [...existing.keys()] : NAMES[kind];
  return names.map((name) => destinationForm(name, existing.get(name)));
}

function toDestination({ values }: DestinationForm): Destination {
  const destination: Record<string, unknown> = {};
  for (const field of FIELDS) {
    const text = values[field.path] ?? '';
    if (text.trim() === '') continue;
    const [key = '', nested] = field.path.split('.');
    destination[key] = nested ? { ...(destination[key] as object), [nested]: parse(field, text) } : parse(field, text);
  }
  return destination;
}

/** Destinations that were left blank are omitted. Throws on malformed input. */
export function fromForm(kind: ConnectionKind, forms: DestinationForm[]): Settings {
  const entries = forms.map((form) => [form.name, toDestination(form)] as const).filter(([, destination]) => Object.keys(destination).length > 0);
  const destinations = Object.fromEntries(entries);
  if (Object.keys(destinations).length < entries.length) throw new ApiError(422, 'invalid input', 'Destination names must be unique.');
  return kind === 'other' ? { other_connections: destinations } : destinations;
}

// What each source of telemetry sends: the Usage page's query, its requests, and its figures as text and as a chart.
import { api } from './api';
import { timestamp, type ChartMark, type TimeRange } from './chart-marks';
import type { Schema } from './openapi';
import { shellQuote } from './shell';
import { count, oneLine } from './text';
import { span } from './time';
import type { Series } from './usage';

export type TelemetryUsage = Schema['TelemetryUsage'];
export type UsageRow = Schema['UsageRow'];
export type UsageRollout = Schema['UsageRollout'];

const HOUR = 3600;
const DAY = 24 * HOUR;
export const RANGES = new Map([
  ['1h', { label: '1 hour', seconds: HOUR }], ['6h', { label: '6 hours', seconds: 6 * HOUR }], ['24h', { label: '24 hours', seconds: DAY }],
  ['7d', { label: '7 days', seconds: 7 * DAY }], ['30d', { label: '30 days', seconds: 30 * DAY }],
]);
export const DIMENSIONS = new Map([['source', 'Source'], ['service', 'Service'], ['host', 'Host'], ['severity', 'Severity'], ['exporter', 'Exporter'], ['receiver', 'Receiver']]);
export const SIGNALS = ['logs', 'traces', 'metrics'];
/** The server does not count hosts, exporters and receivers for each source. */
export const splitsSource = (by: string): boolean => !['host', 'exporter', 'receiver'].includes(by);

/** As in the page's address. `since` and `until` are a zoomed range, and replace `range`. */
export type UsageQuery = Record<'range' | 'since' | 'until' | 'selector' | 'by' | 'signal' | 'source' | 'limit', string>;
const DEFAULTS: UsageQuery = { range: '24h', since: '', until: '', selector: '', by: 'source', signal: '', source: '', limit: '' };
const FIELDS = Object.keys(DEFAULTS) as (keyof UsageQuery)[];

export function readQuery(search: string): UsageQuery {
  const given = new URLSearchParams(search);
  const query = Object.fromEntries(FIELDS.map((field) => [field, given.get(field) ?? DEFAULTS[field]])) as UsageQuery;
  if (!RANGES.has(query.range)) query.range = DEFAULTS.range;
  if (!DIMENSIONS.has(query.by) || (query.source && !splitsSource(query.by))) query.by = DEFAULTS.by;
  if (!SIGNALS.includes(query.signal)) query.signal = '';
  if (!/^\d+$/.test(query.limit)) query.limit = '';
  if (!(Date.parse(query.since) < Date.parse(query.until))) query.since = query.until = '';
  return query;
}

const changed = (query: Partial<UsageQuery>): [string, string][] => FIELDS.flatMap((field) => (query[field] && query[field] !== DEFAULTS[field] ? [[field, query[field]]] : []));

export function usageHref(query: Partial<UsageQuery>): string {
  const search = String(new URLSearchParams(changed(query)));
  return search ? `/usage?${search}` : '/usage';
}

export function rangeOf({ range, since, until }: UsageQuery, now: number): TimeRange {
  return since ? [Date.parse(since) / 1000, Date.parse(until) / 1000] : [now - (RANGES.get(range)?.seconds ?? DAY), now];
}

export function usagePath(query: UsageQuery, now: number): string {
  return `/telemetry/usage?${new URLSearchParams(changed({ ...query, range: '', since: timestamp(rangeOf(query, now)[0]) }))}`;
}

export function usageCommand(query: UsageQuery): string {
  const since = query.since || (query.range === DEFAULTS.range ? '' : query.range);
  const flags = changed({ ...query, range: '', since }).map(([flag, value]) => `--${flag}${value.startsWith('-') ? '=' : ' '}${shellQuote(value)}`);
  return ['muster usage', ...flags].join(' ');
}

export const rolloutUsage = async (id: string): Promise<UsageRollout | null> => (await api.get<Schema['AssignmentUsage']>(`/assignments/${encodeURIComponent(id)}/usage`)).rollout;

/** Two or three significant digits, in the decimal units that backends bill: "41 GB". */
export function volume(bytes: number): string {
  const [unit, size] = ([['PB', 1e15], ['TB', 1e12], ['GB', 1e9], ['MB', 1e6], ['kB', 1e3]] as const).find(([, least]) => bytes >= least * 0.9995) ?? ['B', 1];
  const amount = bytes / size;
  return `${Number(amount.toFixed(amount < 10 && size > 1 ? 1 : 0))} ${unit}`;
}

/** Bytes come from a sample of the requests, so each figure is marked. */
export const estimate = (bytes: number): string => (bytes > 0 ? `~${volume(bytes)}` : '0');

export const percent = (share: number): string => (share > 0 && share < 0.005 ? '<1 %' : `${Math.round(share * 100)} %`);

export const rowKey = ({ kind, name, environment, signal }: UsageRow): string => JSON.stringify([kind, name, environment, signal]);
export const rowLabel = ({ name, environment, signal }: UsageRow): string => `${oneLine(name, 40)} ${signal}${environment ? ` (${oneLine(environment, 20)})` : ''}`;

const times = (factor: number): string => `${Number(factor.toFixed(factor < 10 ? 1 : 0))} times`;

/** Such as "silent for 3 h" or "flooding for 20 min, 25 times its usual rate". */
export function changeWords({ kind, since, factor, bytes_per_day }: Schema['UsageChange'], now: number): string {
  const lasting = since ? ` for ${span(now - Date.parse(since))}` : '';
  if (kind === 'silent') return `silent${lasting}`;
  if (kind === 'flood') return `flooding${lasting}${factor ? `, ${times(factor)} its usual rate` : ''}${bytes_per_day ? `, now ${estimate(bytes_per_day)} a day` : ''}`;
  if (factor === null || kind === 'new') return kind;
  return kind === 'grew' ? `grew to ${times(factor)} the period before` : `fell by ${percent(1 - factor)} from the period before`;
}

export function savingsWords({ savings, ended_at, is_measuring, is_rolled_back, is_removed }: UsageRollout): string {
  if (is_removed) return 'Removed';
  if (!savings && !ended_at) return 'In progress';
  if (is_rolled_back) return 'Rolled back';
  if (!savings) return is_measuring ? 'Not measured yet' : 'Not measured';
  if (savings.sources.length === 0) return 'No measurable change';
  const amount = `${estimate(Math.abs(savings.bytes_per_day))} a day`;
  // No share can be given of nothing.
  const share = savings.share === 0 ? '' : ` (${percent(Math.abs(savings.share))})`;
  return `${savings.bytes_per_day < 0 ? 'Adds' : 'Saves'} ${amount}${share}`;
}

export const assumesSizes = (rows: UsageRow[]): boolean => rows.some((row) => !row.is_size_measured && row.share > 0);

export function usageSentence({ total, rows }: TelemetryUsage): string {
  const [largest] = rows;
  if (!largest) return 'Nothing was counted in this range.';
  const having = (kind: string): number => rows.filter(({ change }) => change?.needs_attention && change.kind === kind).length;
  const problems = Object.entries({ silent: having('silent'), flooding: having('flood') }).filter(([, amount]) => amount > 0);
  const opening = assumesSizes(rows) ? 'By assumed record sizes, the' : 'The';
  return [
    total.bytes_per_day > 0 ? `About ${volume(total.bytes_per_day)} a day.` : 'Nothing was sent in this range.',
    ...(rows.length > 1 && largest.share > 0 ? [`${opening} largest is ${rowLabel(largest).replaceAll('`', "'")}, with ${percent(largest.share)}.`] : []),
    ...problems.map(([word, amount]) => `${count(amount, 'source is', 'sources are')} ${word}.`),
  ].join(' ');
}

/** The rows to draw, in the table's order: the largest, and up to half of the lines for those that need attention. */
export function chartedRows({ rows }: TelemetryUsage, most: number): UsageRow[] {
  const drawable = rows.filter(({ points }) => points.length > 0);
  const urgent = drawable.filter(({ change }) => change?.needs_attention).slice(0, most / 2);
  const chosen = [...new Set([...urgent, ...drawable])].slice(0, most);
  return drawable.filter((row) => chosen.includes(row));
}

/** Bytes per day, as in the table. A step without counts is a gap, and the steps that are still awaited are left out. */
export function seriesOfRows({ start, interval_seconds, total_points }: TelemetryUsage, rows: UsageRow[]): Series {
  const steps = total_points.slice(0, total_points.findLastIndex((point) => point !== null) + 1);
  const [first = [], ...others] = rows.map(({ points }) => steps.map((total, at) => (total === null ? null : (points[at] ?? 0) * DAY)));
  return [steps.map((_, at) => start + at * interval_seconds), first, ...others];
}

export const rolloutMark = ({ title, started_at }: UsageRollout): ChartMark => ({ kind: 'rollout', at: Date.parse(started_at) / 1000, label: `Rollout of ${oneLine(title)}` });

// Turns what a user picks on a sampled record into ordinary filter, transform and probabilistic_sampler settings.
import { stringify } from 'yaml';
import type { DraftFile } from './configs';
import { isYaml } from './draft-yaml';
import { literal, mapOf, quote, type Place } from './ottl';
import type { TelemetryRecord } from './samples';
import { addItem, setValue, valueAt } from './yaml-edit';

export type Edit =
  | { kind: 'drop'; conditions: string[] }
  | { kind: 'sample'; conditions: string[]; percent: number }
  | { kind: 'remove' | 'redact'; place: Place; key: string }
  | { kind: 'redact e-mail' }
  | { kind: 'parse' };

/** One thing that other records may have in common with a record. */
export interface Trait {
  label: string;
  condition: string;
  /** Whether it is part of "records like this" unless the user says otherwise. */
  preselected: boolean;
}

const SIGNALS = {
  logs: { conditions: 'log_conditions', older: ['logs', 'log_record'], statements: 'log_statements', body: 'log.body' },
  traces: { conditions: 'trace_conditions', older: ['traces', 'span'], statements: 'trace_statements', body: 'span.name' },
  metrics: { conditions: 'metric_conditions', older: ['metrics', 'datapoint'], statements: 'metric_statements', body: 'metric.name' },
};
const termsOf = (signal: string) => SIGNALS[signal as keyof typeof SIGNALS];
const EMAIL = String.raw`[\w.%+-]+@[\w-]+(?:\.[\w-]+)+`;
const REDACTED = '"[redacted]"';
/** Only the beginning of a longer body is compared. */
const MOST_CHARACTERS = 120;
/** In a layer's list, the items of the earlier parts. */
const INHERITED = '...';

export const hasEmail = ({ body, attributes, fields, resource }: TelemetryRecord): boolean => [body, ...[attributes, fields, resource].flatMap((map) => Object.values(map))].some((text) => new RegExp(EMAIL).test(text.slice(0, 4096)));
export const hasJsonBody = ({ signal, body }: TelemetryRecord): boolean => signal === 'logs' && /^\s*\{/.test(body);

/** Whether a number says how something ended, like an HTTP status or an exit code. Such a number tells records apart. */
function isOutcome(before: string, number: string, after: string): boolean {
  if (/(status|code|level|severity|errno)\W{1,3}$/i.test(before)) return /^\d{1,3}$/.test(number);
  const followsRequest = /\b(GET|HEAD|POST|PUT|PATCH|DELETE|OPTIONS|HTTP)\b/.test(before + after) && !/\s[1-5]\d\d\s/.test(before);
  return followsRequest && /^[1-5]\d\d$/.test(number) && /(^|[\s(])$/.test(before) && !/^(\.\d|\s?(ms|bytes)\b)/.test(after);
}

/** The Collector prints the double 2.0 as 2. */
const valuePattern = (value: string): string => (/^-?\d+\.0$/.test(value) ? `^${value.slice(0, -2)}(\\.0)?$` : `^${literal(value)}$`);

/** Other numbers, IDs and e-mail addresses may differ, so the pattern also keeps them out of the configuration. */
function likeness(body: string): { pattern: string; label: string } {
  const parts = [...body].slice(0, 4096).join('').split(new RegExp(`(${EMAIL}|[A-Za-z\\d]*\\d[A-Za-z\\d]*)`));
  let [pattern, label] = ['^', ''];
  for (const [at, part] of parts.entries()) {
    const kept = [...part].slice(0, Math.max(0, MOST_CHARACTERS - label.length)).join('');
    if (at % 2 === 0 && kept !== part) return { pattern: pattern + literal(kept), label: `${label}${kept}…` };
    const isFixed = at % 2 === 0 || isOutcome(parts.slice(0, at).join(''), part, parts.slice(at + 1).join(''));
    pattern += isFixed ? literal(part) : part.includes('@') ? '\\S+' : '\\w+';
    label += isFixed ? part : '*';
  }
  return { pattern: `${pattern}$`, label };
}

export function traitsOf(record: TelemetryRecord): Trait[] {
  const { signal, body, fields } = record;
  const { pattern, label } = likeness(body);
  const subject = termsOf(signal).body;
  const traits = [signal === 'metrics'
    ? { label: `Metric is ${body}`, condition: `${subject} == ${quote(body)}`, preselected: true }
    : { label: `${signal === 'logs' ? 'Body' : 'Name'} is like ${label}`, condition: `IsMatch(${subject}, ${quote(pattern)})`, preselected: true }];
  if (fields.severity_text) traits.push({ label: `Severity is ${fields.severity_text}`, condition: `log.severity_text == ${quote(fields.severity_text)}`, preselected: true });
  else if (fields.severity_number) traits.push({ label: `Severity is ${record.severity}`, condition: `log.severity_number == ${Number(fields.severity_number)}`, preselected: true });
  if (signal === 'traces' && record.severity !== 'error') traits.push({ label: 'It did not fail', condition: 'span.status.code != STATUS_CODE_ERROR', preselected: true });
  for (const place of ['attributes', 'resource'] as const) {
    for (const [key, value] of Object.entries(record[place])) {
      // IsMatch also compares numbers and booleans, whose type a flat record does not tell.
      traits.push({ label: `${key} is ${value}`, condition: `IsMatch(${mapOf(signal, place)}[${quote(key)}], ${quote(valuePattern(value))})`, preselected: /(^|[._])status(_code)?$/.test(key) });
    }
  }
  return traits;
}

/** `replace_all_patterns` skips nested values, so a map that still has an address after it is flattened. */
function redactionOf(map: string): string[] {
  const [replace, remains] = [`replace_all_patterns(${map}, "value", ${quote(EMAIL)}, ${REDACTED})`, `IsMap(${map}) and IsMatch(${map}, ${quote(EMAIL)})`];
  return [`${replace} where IsMap(${map})`, `flatten(${map}) where ${remains}`, `${replace} where ${remains}`];
}

function statementsOf(signal: string, edit: Exclude<Edit, { conditions: string[] }>): string[] {
  if (edit.kind === 'parse') return [String.raw`merge_maps(log.attributes, ParseJSON(log.body), "upsert") where IsString(log.body) and IsMatch(log.body, "^\\s*\\{")`];
  if (edit.kind === 'redact e-mail') {
    const inText = (path: string): string => `replace_pattern(${path}, ${quote(EMAIL)}, ${REDACTED})`;
    const inList = `set(log.body, String(log.body)) where IsList(log.body) and IsMatch(log.body, ${quote(EMAIL)})`;
    const own = { logs: [inList, inText('log.body'), ...redactionOf('log.body')], traces: [inText('span.name'), inText('span.status.message')] }[signal] ?? [];
    return [...own, ...redactionOf(mapOf(signal, 'attributes')), ...redactionOf('resource.attributes')];
  }
  const [map, key] = [mapOf(signal, edit.place), quote(edit.key)];
  return [edit.kind === 'remove' ? `delete_key(${map}, ${key})` : `set(${map}[${key}], ${REDACTED}) where ${map}[${key}] != nil`];
}

/** A hash decides, so that a preview keeps the same records as the rollout does, and a trace keeps all its matching spans or none. */
function beyondShare(signal: string, percent: number): string {
  const limit = Math.min(0xffff, Math.round((percent / 100) * 0x10000)).toString(16).padStart(4, '0');
  const subject = signal === 'traces' ? 'span.trace_id.string' : 'Concat([log.time_unix_nano, log.observed_time_unix_nano, log.body], " ")';
  return `SHA256(${subject}) >= "${limit}"`;
}

/** The filter processor has had its present keys since Collector 0.146. */
function conditionsPath(signal: string, version: string): string[] {
  return Number(/^v?0\.(\d+)\./.exec(version)?.[1]) < 146 ? termsOf(signal).older : [termsOf(signal).conditions];
}

function edited(text: string, pipeline: string, edit: Edit, version: string, layer: string): string {
  // In a layer, a processor with the ID of one in the base would replace that one's settings.
  const [signal = '', name] = [pipeline.split('/')[0], (layer && `${layer}-`) + pipeline.replaceAll('/', '-')];
  const [filter, sampler, transform] = [`filter/${name}-drop`, `probabilistic_sampler/${name}-share`, `transform/${name}-edit`];
  const define = (id: string, list: string[], item: string, first = false): void => {
    if (valueAt(text, ['processors', id]) === undefined) text = setValue(text, ['processors', id], { error_mode: 'ignore' });
    text = addItem(text, ['processors', id, ...list], item, first ? () => 0 : undefined);
  };
  let id = filter;
  // The sampler has no conditions, so it would sample every source.
  if (edit.kind === 'sample' && signal === 'traces' && edit.conditions.length === 0) text = setValue(text, ['processors', (id = sampler), 'sampling_percentage'], edit.percent);
  else if ('conditions' in edit) define(filter, conditionsPath(signal, version), [...edit.conditions, ...(edit.kind === 'sample' ? [beyondShare(signal, edit.percent)] : [])].join(' and '));
  // Parsing comes first, or it would bring back what a later statement redacts.
  else for (const statement of statementsOf(signal, edit)) define((id = transform), [termsOf(signal).statements], statement, edit.kind === 'parse');
  // A sample shows records as they enter the pipeline, so only its start sees them as the user did.
  // Usage is counted at its end, where processors may have named the source, so a source's layer follows them.
  const earlier: unknown[] = [...(layer ? [INHERITED] : []), ...[filter, sampler, transform].slice(0, [filter, sampler, transform].indexOf(id))];
  const position = (ids: unknown[]): number => ids.findLastIndex((other) => earlier.includes(other) || String(other).startsWith('memory_limiter')) + 1;
  const listed = ['service', 'pipelines', pipeline, 'processors'];
  if (edit.kind === 'redact e-mail' && signal === 'traces') {
    // In one processor with these, the statements about spans would run only for spans that have events.
    const events = `transform/${name}-events`;
    for (const statement of [`replace_pattern(spanevent.name, ${quote(EMAIL)}, ${REDACTED})`, ...redactionOf('spanevent.attributes')]) define(events, ['trace_statements'], statement);
    text = addItem(text, listed, events, position);
  }
  return addItem(text, listed, id, position);
}

/** The file that decides a pipeline's processors: the last one that lists them, or else the last one that has the pipeline. */
export function decidingFile<File extends DraftFile>(files: File[], pipeline: string): File | undefined {
  const has = (...path: string[]) => (file: File): boolean => isYaml(file.name) && valueAt(file.body, ['service', 'pipelines', pipeline, ...path]) !== undefined;
  return files.findLast(has('processors')) ?? files.findLast(has());
}

/** A layer's files, with an entry for the pipeline that keeps its processors. */
export function withPipeline(files: DraftFile[], pipeline: string): DraftFile[] {
  if (decidingFile(files, pipeline)) return files;
  const file = files.findLast(({ name }) => isYaml(name));
  if (!file) return [...files, { name: 'collector.yaml', body: 'processors:\n' + stringify({ service: { pipelines: { [pipeline]: { processors: [INHERITED] } } } }) }];
  return files.map((one) => (one === file ? { ...one, body: setValue(one.body, ['service', 'pipelines', pipeline, 'processors'], [INHERITED]) } : one));
}

/** `version` is the Collector's, and `layer` the name of a source's layer. Throws if the files cannot be changed safely. */
export function applyEdit(files: DraftFile[], pipeline: string, edit: Edit, version = '', layer = ''): DraftFile[] {
  const file = decidingFile(files, pipeline);
  if (!file) throw new Error(`These files do not define the pipeline ${pipeline}.`);
  return files.map((one) => (one === file ? { ...one, body: edited(one.body, pipeline, edit, version, layer) } : one));
}

export function describeEdit(edit: Edit): string {
  if (edit.kind === 'drop') return 'drop matching records';
  if (edit.kind === 'sample') return `keep ${edit.percent} %`;
  if (edit.kind === 'parse') return 'parse JSON bodies';
  return edit.kind === 'redact e-mail' ? 'redact e-mail addresses' : `${edit.kind} ${edit.key}`;
}

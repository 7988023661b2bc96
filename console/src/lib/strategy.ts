// A rollout's strategy: as the API takes it, as a form, as CLI flags and in words.
import type { Strategy } from './api';
import { shellQuote } from './shell';
import { span } from './time';

/** Every field as text, so that it can be typed and kept in a URL. Empty means the default. */
export type StrategyForm = Record<Exclude<keyof Strategy, 'accept'>, string>;

const DEFAULTS: StrategyForm = { soak_seconds: '', later_soak_seconds: '', stages: '', canary: '', approval: 'none', failure_budget: '', on_failure: 'rollback', telemetry_gate: 'true' };
const FIELDS = Object.keys(DEFAULTS) as (keyof StrategyForm)[];

export function formOf(strategy: Strategy, query = new URLSearchParams()): StrategyForm {
  return Object.fromEntries(FIELDS.map((field) => [field, query.get(field) ?? String(strategy[field] ?? DEFAULTS[field])])) as StrategyForm;
}

/** The fields of a form that differ from a stored strategy. */
export function changedFields(form: StrategyForm, stored: Strategy): Partial<StrategyForm> {
  const before = formOf(stored);
  return Object.fromEntries(FIELDS.map((field) => [field, form[field].trim()] as const).filter(([field, value]) => value !== before[field]));
}

/** What to send so that a stored strategy becomes the form's. An emptied soak time keeps its value. */
export function strategyOf(form: StrategyForm, stored: Strategy = {}): Strategy {
  const { soak_seconds, later_soak_seconds, stages, failure_budget, telemetry_gate, ...texts } = changedFields(form, stored);
  return {
    // The form's choices are the API's values; the server refuses any other from a URL.
    ...(texts as Strategy),
    ...(soak_seconds && { soak_seconds: Number(soak_seconds) }),
    ...(later_soak_seconds && { later_soak_seconds: Number(later_soak_seconds) }),
    ...(stages !== undefined && { stages: stages.split(/[\s,%]+/).filter(Boolean).map(Number) }),
    ...(failure_budget !== undefined && { failure_budget: failure_budget || '0' }),
    ...(telemetry_gate && { telemetry_gate: telemetry_gate === 'true' }),
  };
}

/** Why the form's numbers cannot be read; the server checks the rest. */
export function formProblem({ soak_seconds, later_soak_seconds, stages }: StrategyForm): string | null {
  if (![soak_seconds, later_soak_seconds].every((text) => /^\s*\d{0,9}\s*$/.test(text))) return 'Soak times are whole seconds.';
  return /^[\d\s,%]*$/.test(stages) && !/\d{4}/.test(stages) ? null : 'Stages are percentages, such as 1, 10, 50.';
}

/** The CLI flags, each with a leading space. */
export function strategyFlags({ soak_seconds, later_soak_seconds, stages, canary, approval, failure_budget, on_failure, telemetry_gate }: Strategy = {}): string {
  const seconds = (value?: number | null): string | undefined => (typeof value === 'number' ? `${value}s` : undefined);
  const flags = {
    soak: seconds(soak_seconds), 'later-soak': seconds(later_soak_seconds), stages: stages?.join(',') || undefined, canary, approval, 'failure-budget': failure_budget, 'on-failure': on_failure,
    'telemetry-gate': typeof telemetry_gate !== 'boolean' ? undefined : telemetry_gate ? 'on' : 'off',
  };
  return Object.entries(flags).map(([flag, value]) => (typeof value === 'string' ? ` --${flag} ${shellQuote(value)}` : '')).join('');
}

/** A strategy in effect, as rows of a list of facts. With a `single` agent there is only one stage. */
export function strategyFacts({ soak_seconds, later_soak_seconds, stages, canary, approval, failure_budget, on_failure, telemetry_gate }: Strategy, single = false): { name: string; value: string }[] {
  const exact = (seconds: number): string => (seconds % 60 === 0 && (seconds < 3600 || seconds % 3600 === 0) ? span(seconds * 1000) : `${seconds} s`);
  const [first, later] = [soak_seconds ?? 0, later_soak_seconds ?? 0];
  const soak = single ? exact(first) : `${exact(first)}, then ${exact(later)} per stage`;
  return Object.entries({
    Stages: single ? '' : stages?.map((percent) => `${percent} %`).join(', '),
    Canary: canary,
    'Soak time': first + (single ? 0 : later) > 0 ? soak : 'none',
    Approval: approval === 'none' ? '' : `after ${approval === 'first' ? 'the first' : 'every'} stage`,
    'Failure budget': single && failure_budget === '0' ? '' : failure_budget,
    'On failure': on_failure === 'rollback' ? 'roll back' : 'pause',
    'Telemetry gate': telemetry_gate ? (single ? '' : 'on') : 'off',
  }).flatMap(([name, value]) => (value ? [{ name, value }] : []));
}

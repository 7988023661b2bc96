// What Collectors receive, send and lose, as text and as charts.
import type { Schema } from './openapi';
import { count, number } from './text';
import { span } from './time';
import type { Series } from './usage';

export type TelemetryLoss = Schema['TelemetryLoss'];
export type LossFigures = Schema['LossFigures'];

/** Such as "5,304 (31.5 %)". */
export function lostWords({ lost, lost_share }: Pick<LossFigures, 'lost' | 'lost_share'>): string {
  if (lost === 0) return '0';
  return `${number(lost)} (${lost_share < 0.001 ? '<0.1' : (lost_share * 100).toFixed(1)} %)`;
}

export function whenWords({ losing_since, lost_from, lost_until }: Pick<LossFigures, 'losing_since' | 'lost_from' | 'lost_until'>, now: number): string {
  const age = (time: string): string => span(Math.max(0, now - Date.parse(time)));
  if (losing_since) return `ongoing for ${age(losing_since)}`;
  if (!lost_from || !lost_until) return '';
  return now - Date.parse(lost_until) < 60_000 ? `in the last ${age(lost_from)}` : `between ${age(lost_from)} and ${age(lost_until)} ago`;
}

export function lossSentence({ reporting, total }: TelemetryLoss, now: number): string {
  const where = reporting > 1 ? ` on ${count(reporting, 'Collector')}` : '';
  if (total.lost === 0) return `No records were lost${where} in this range.${total.losing_since ? ` A loss is ${whenWords(total, now)}.` : ''}`;
  return `Records lost${where}: ${lostWords(total)}, ${whenWords(total, now)}.`;
}

/** A step without figures is a gap, and the steps that are still awaited are left out. */
export function seriesOfPoints({ start, interval_seconds }: Pick<TelemetryLoss, 'start' | 'interval_seconds'>, points: (number | null)[]): Series {
  const steps = points.slice(0, points.findLastIndex((point) => point !== null) + 1);
  return [steps.map((_, at) => start + at * interval_seconds), steps];
}

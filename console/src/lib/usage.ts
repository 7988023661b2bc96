// Resource and request history of a host or service, shaped for charts.
import type { Schema } from './openapi';
export type UsagePoint = Schema['UsagePoint'];
export type Usage = Schema['Usage'];

export type Series = [times: number[], values: (number | null)[], ...more: (number | null)[][]];

/** Several histories as one. The server samples all of them at the same moments. */
export function sumOf(all: Usage[]): Usage {
  const sums = new Map<number, UsagePoint>();
  for (const point of all.flatMap(({ points }) => points)) {
    const sum = sums.get(point.at);
    if (!sum) sums.set(point.at, { ...point });
    else for (const metric of ['cpu', 'memory_bytes', 'requests', 'errors'] as const) sum[metric] += point[metric];
  }
  return { interval_seconds: all[0]?.interval_seconds ?? 30, points: [...sums.values()].sort((one, other) => one.at - other.at) };
}

/** One metric since a time. Missing samples become a null, so that the chart shows a gap instead of a line. */
export function seriesOf<Metric extends string>({ points, interval_seconds }: { points: Record<NoInfer<Metric> | 'at', number>[]; interval_seconds: number }, metric: Metric, since: number, now: number): Series {
  const [times, values]: Series = [[], []];
  for (const point of points.filter(({ at }) => at >= since)) {
    const previous = times.at(-1) ?? point.at;
    if (point.at - previous > 2 * interval_seconds) {
      times.push(previous + interval_seconds);
      values.push(null);
    }
    times.push(point.at);
    values.push(point[metric]);
  }
  // Otherwise an old value would be shown as the current one.
  if (now - (times.at(-1) ?? now) > 3 * interval_seconds) return [[...times, now], [...values, null]];
  return [times, values];
}

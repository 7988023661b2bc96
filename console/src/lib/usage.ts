// Resource and request history of a host or service, shaped for charts.
export interface UsagePoint {
  /** Unix seconds. */
  at: number;
  cpu: number;
  memory_bytes: number;
  requests: number;
  errors: number;
}

export interface Usage {
  interval_seconds: number;
  points: UsagePoint[];
}

export type Series = [times: number[], values: (number | null)[], ...more: (number | null)[][]];

/** One metric since a time. Missing samples become a null, so that the chart shows a gap instead of a line. */
export function seriesOf({ points, interval_seconds }: Usage, metric: keyof UsagePoint, since: number): Series {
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
  return [times, values];
}

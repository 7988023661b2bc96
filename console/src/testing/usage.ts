// Telemetry usage for tests: a plain row and response, to be changed where a test needs it.
import type { Schema } from '../lib/openapi';
import type { TelemetryUsage, UsageRollout, UsageRow } from '../lib/telemetry-usage';

export function usageRow(over: Partial<UsageRow> = {}): UsageRow {
  return {
    name: 'checkout', kind: 'service', environment: '', signal: 'logs', amount: { records: 1000, records_per_day: 82e6, bytes_per_day: 41e9 }, share: 0.38, is_size_measured: false,
    severities: {}, change: null, agent: 'a1', points: [1, 2, 3, 4], ...over,
  };
}

export const usageChange = (over: Partial<Schema['UsageChange']>): Schema['UsageChange'] => ({ kind: 'flood', since: null, factor: null, severity: null, severity_share: null, rollout: null, needs_attention: true, ...over });

export function usageRollout(savings: Partial<Schema['UsageSavings']> | null = {}): UsageRollout {
  const sources = [{ name: 'checkout', signal: 'logs', records_before: 82e6, records_after: 8e6, bytes_per_day: 37e9 }];
  return {
    assignment: '7', title: 'base revision 4', started_at: '2026-11-30T03:00:00Z', ended_at: '2026-11-30T03:05:00Z', is_measuring: false, is_rolled_back: false, is_removed: false,
    savings: savings && { minutes: 5, records_per_day: 74e6, bytes_per_day: 37e9, share: 0.34, sources, ...savings },
  };
}

export function telemetryUsage(over: Partial<TelemetryUsage> = {}): TelemetryUsage {
  return {
    by: 'source', start: 600, interval_seconds: 60, counted_seconds: 120, rows: [usageRow()], omitted: 0, total: { records: 2600, records_per_day: 216e6, bytes_per_day: 108e9 },
    total_points: [5, null, 5, null], rollouts: [], notes: [], ...over,
  };
}

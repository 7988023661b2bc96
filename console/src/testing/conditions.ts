// A condition for tests.
import type { Condition } from '../lib/conditions';

export function condition(more: Partial<Condition> = {}): Condition {
  return {
    type: 'Available', rule: 'service_down', status: 'false', health: 'critical', reason: 'crash_loop', since: null,
    message: 'Service shop/web is down.', detail: null, next_step: 'muster logs shop/web', ...more,
  };
}

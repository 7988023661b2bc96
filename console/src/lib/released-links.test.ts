// Alerts and webhooks of released servers link to these paths, and such messages outlive an upgrade.
import { expect, test } from 'vitest';
import { routeOf } from './router.svelte';

const RELEASED = {
  '/activity': 'activity', '/agents': 'agents', '/agents/0193a1b2-c3d4-7a00-8000-000000000001': 'agent', '/alerts': 'alerts', '/alerts/channels': 'alerts',
  '/alerts/holds': 'alerts', '/assignments/3': 'assignment', '/certificates': 'certificates', '/deployments/42': 'deployment', '/domains': 'domains',
  '/hosts/web-1': 'host', '/jobs': 'jobs', '/services/shop/web': 'service', '/settings/server': 'settings', '/settings/webhooks': 'settings',
  '/sources': 'sources', '/volumes': 'volumes',
};

test.each(Object.entries(RELEASED))('%s opens its page', (path, page) => {
  expect(routeOf(path).page).toBe(page);
});

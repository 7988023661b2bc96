// A deployment's diff of one service.
import { expect, test } from 'vitest';
import { deployment, release } from '../testing/services';
import { diffOf } from './release-diff';

const releases = [release(3, { changes: ['image nginx:1.22 → nginx:1.23', 'port 80/tcp → 80 removed', 'placement'] }), release(2)];
const diff = (from: number | null, to: number | null, one = deployment()): string[] =>
  one.services.flatMap((service) => diffOf(one, { ...service, from, to }, releases)).map(({ sign, text }) => `${sign} ${text}`);

test('a new release shows its changes', () => {
  expect(diff(2, 3)).toEqual(['− image nginx:1.22', '+ image nginx:1.23', '− port 80/tcp → 80', '~ placement']);
});

test('a return to a release does not show the changes that it first made', () => {
  expect(diff(3, 2)).toEqual(['− image nginx:1.23', '+ image nginx:1.22', '~ all settings return to those of release 2']);
  expect(diff(2, 3, deployment({ created_at: '2026-11-30T04:00:00.000Z' })).at(-1)).toBe('~ all settings return to those of release 3');
});

test('new, removed and unchanged services', () => {
  expect([diff(null, 2), diff(2, null), diff(2, 2)]).toEqual([['+ image nginx:1.22', '+ replicas 1'], ['− the service and its replicas'], []]);
});

test("after a failure, the server's comparison counts, even if the releases are gone", () => {
  const failed = deployment({ state: 'rolled back', created_at: '2026-11-30T04:00:00.000Z' });
  const service = { ...failed.services[0]!, changes: ['image nginx:1.21 → nginx:1.23', 'placement'] };
  for (const known of [releases, []]) {
    expect(diffOf(failed, service, known).map(({ sign, text }) => `${sign} ${text}`)).toEqual(['− image nginx:1.21', '+ image nginx:1.23', '~ placement']);
  }
});

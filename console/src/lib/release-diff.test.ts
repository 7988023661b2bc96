// A deployment's diff of one service.
import { expect, test } from 'vitest';
import { deployment } from '../testing/services';
import { diffOf } from './release-diff';

const diff = (plan: string[] | undefined, to: number | null = 3): string[] => diffOf({ ...deployment().services[0]!, to, plan }).map(({ sign, text }) => `${sign} ${text}`);

test("each line of the server's plan is shown", () => {
  expect(diff(['image nginx:1.22 → nginx:1.23', 'port 80/tcp → 80 removed', 'content of secret pw changed'])).toEqual([
    '− image nginx:1.22', '+ image nginx:1.23', '− port 80/tcp → 80', '~ content of secret pw changed',
  ]);
});

test('removed and unchanged services, and one whose releases are gone', () => {
  expect([diff([], null), diff([]), diff(undefined)]).toEqual([['− the service and its replicas'], [], ['~ not recorded by the version of Muster that deployed it']]);
});

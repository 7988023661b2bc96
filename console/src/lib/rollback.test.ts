// The choices for rolling a deployment back.
import { expect, test } from 'vitest';
import { deployment, service } from '../testing/services';
import { restoredVariables, rollbackOf } from './rollback';
import type { Deployment, ProjectSource } from './services';

const step = (id: string, from: number | null, to: number | null, state: Deployment['state'] = 'done') =>
  deployment({ id, state, services: [{ ...deployment().services[0]!, from, to }] });
const FIRST = step('1', null, 1);

test('the deployment in effect is reverted, and an older one is returned to', () => {
  const history = [step('11', 3, 4, 'rolled back'), step('10', 2, 3, 'failed'), step('2', 1, 2), FIRST];
  const releases = history.map(({ id }) => rollbackOf(id, history, [service({ release: 3 })])?.services[0]?.release);
  expect(releases).toEqual([undefined, 2, 2, 1]);
});

test('there is no rollback of a first deployment, during another, or to what already runs', () => {
  for (const later of [[], [step('2', 1, 2, 'running')], [step('3', 2, 1), step('2', 1, 2)]]) {
    expect(rollbackOf('1', [...later, FIRST], [service({ release: 1 })])).toBeNull();
  }
});

test('a service that was removed since has no release to return to', () => {
  const history = [step('2', 1, null), FIRST];
  expect(rollbackOf('2', history, [])?.services).toEqual([{ name: 'web', release: null }]);
  expect(rollbackOf('1', [step('3', null, 1), ...history], [service({ release: 1 })])?.services).toEqual([{ name: 'web', release: null }]);
});

test('an undo is used only if it returns every service and no data', () => {
  const backups = [{ volume: 'data' }] as Deployment['backups'];
  const undo = (...later: Deployment[]) => rollbackOf('1', [...later, FIRST], [service({ release: 3 })])?.undo;
  expect(undo(step('3', 2, 3), step('2', 1, 2))).toBe('2');
  expect(undo(step('3', 1, 3), { ...step('2', 1, 2, 'rolled back'), backups })).toBe('3');
  expect(undo({ ...step('3', 3, 4, 'rolled back'), backups }, step('2', 1, 3))).toBeNull();
  expect(undo(step('3', null, 3), step('2', 1, null))).toBeNull();
  expect(undo({ ...step('2', 1, 3), undoes: '1' })).toBeNull();
});

test('project variables return, but not secrets or those sent with the files', () => {
  const source = (variables: Record<string, string>) => ({ variables, omitted: ['secret variable KEY'] }) as ProjectSource;
  const own = { SAME: '1', CHANGED: '2', ADDED: '2', KEY: 'x', MUSTER_POSTGRES_PASSWORD: 'x' };
  const earlier = source({ SAME: '1', CHANGED: '1', REMOVED: '1', TAG: '1' });
  expect(restoredVariables(earlier, source({ TAG: '2' }), own)).toEqual({ CHANGED: '1', ADDED: null, REMOVED: '1' });
});

// The rollout options: what a form sends, and how it reads back.
import { expect, test } from 'vitest';
import { formOf, formProblem, strategyFacts, strategyFlags, strategyOf } from './strategy';

test('an untouched form shows a rollback and leaves everything to the server', () => {
  expect(formOf({}).on_failure).toBe('rollback');
  expect(strategyOf(formOf({}))).toEqual({});
});

test('typed options become a strategy and CLI flags', () => {
  const form = formOf({}, new URLSearchParams({ on_failure: 'pause', soak_seconds: '0', stages: '1%, 10 50', canary: ' env in (a, b) ', failure_budget: '5%', approval: 'first' }));
  const strategy = strategyOf(form);
  expect(strategy).toEqual({ soak_seconds: 0, stages: [1, 10, 50], canary: 'env in (a, b)', failure_budget: '5%', approval: 'first', on_failure: 'pause' });
  expect(strategyFlags(strategy)).toBe(" --soak 0s --stages 1,10,50 --canary 'env in (a, b)' --approval first --failure-budget 5% --on-failure pause");
});

test('clearing a stored option sends its neutral value', () => {
  const stored = { stages: [5], canary: 'a=b', failure_budget: '2', telemetry_gate: false, approval: 'every' as const };
  expect(strategyOf(formOf(stored), stored)).toEqual({});
  expect(strategyOf(formOf({}), stored)).toEqual({ stages: [], canary: '', failure_budget: '0', telemetry_gate: true, approval: 'none' });
});

test.each(['soak_seconds=1m', 'later_soak_seconds=-1', 'stages=1;2', 'stages=0.5'])('%s is not sent', (query) => {
  expect(formProblem(formOf({}, new URLSearchParams(query)))).not.toBeNull();
});

test('soak times are not rounded', () => {
  expect(strategyFacts({ soak_seconds: 90, later_soak_seconds: 120 })).toContainEqual({ name: 'Soak time', value: '90 s, then 2 min per stage' });
});

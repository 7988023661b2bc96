// The plan of a file while it is written: asked a little after the last letter, and only the newest answer counts.
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { ApiError } from './api';
import { PlanCheck } from './plan-check.svelte';
import type { Plan } from './services';

beforeEach(() => void vi.useFakeTimers());
afterEach(() => void vi.useRealTimers());
const wish = (text: string) => ({ files: [{ name: 'compose.yaml', text }] });
const plan = (project: string): Plan => ({ project, services: [], destructive: [], warnings: [], refusals: [], text: [] });

test('letters in a row are one question, and an older answer is dropped', async () => {
  const answers: ((plan: Plan) => void)[] = [];
  const ask = vi.fn(() => new Promise<Plan>((resolve) => answers.push(resolve)));
  const check = new PlanCheck(ask);
  check.soon('one', wish('a'));
  check.soon('one', wish('ab'));
  await vi.advanceTimersByTimeAsync(500);
  check.soon('two', wish('abc'));
  await vi.advanceTimersByTimeAsync(500);
  expect(ask).toHaveBeenCalledTimes(2);
  answers[1]?.(plan('two'));
  answers[0]?.(plan('one'));
  await vi.advanceTimersByTimeAsync(0);
  expect([check.outlook.plan?.project, check.state]).toEqual(['two', 'checked']);
});

test('without a text or a name nothing is asked; without an answer nothing is called good', async () => {
  const ask = vi.fn(() => Promise.reject(new ApiError(0, 'no answer', 'gone')));
  const check = new PlanCheck(ask);
  check.soon('', wish('a'));
  await vi.advanceTimersByTimeAsync(500);
  expect([ask.mock.calls.length, check.state]).toEqual([0, 'empty']);
  check.soon('one', wish('a'));
  await vi.advanceTimersByTimeAsync(500);
  expect([check.state, check.outlook.error?.status]).toEqual(['unchecked', 0]);
});

test('a plan that is asked for again stands until the new one arrives', async () => {
  const ask = vi.fn().mockResolvedValueOnce(plan('first')).mockResolvedValueOnce(plan('second'));
  const check = new PlanCheck(ask);
  check.soon('one', wish('a'));
  await vi.advanceTimersByTimeAsync(500);
  check.again('one', wish('a'));
  expect([check.outlook.plan?.project, check.state]).toEqual(['first', 'checked']);
  await vi.advanceTimersByTimeAsync(500);
  expect([check.outlook.plan?.project, check.state]).toEqual(['second', 'checked']);
});

// A mark is green only while no condition needs attention.
import { expect, test } from 'vitest';
import { condition } from '../testing/conditions';
import { attentionWords, concernTone, isFix, qualified } from './conditions';
import { markOf } from './states';

test('a green mark names the worst concern and takes its tone', () => {
  const marks = (['healthy', 'progressing', 'unknown', 'warning', 'critical'] as const).map((health) => qualified(markOf('assignment', 'done'), [condition({ health, reason: 'not_reached' })]));
  expect(marks.map(({ word, tone }) => `${tone}: ${word}`)).toEqual(['ok: done', 'ok: done', 'idle: done, not reached', 'warn: done, not reached', 'bad: done, not reached']);
});

test('a next step that only shows what the console shows is left out', () => {
  expect(['muster status', 'muster agents show a', 'muster deployments show 7', 'muster deployments approve 7'].filter(isFix)).toEqual(['muster deployments approve 7']);
});

test('an object with a concern is never called healthy, and other marks stay', () => {
  expect(qualified(markOf('service', 'healthy'), [condition()]).word).toBe('crash loop');
  expect(qualified(markOf('service', 'failed'), [condition()]).word).toBe('failed');
});

test('a summary counts the objects that need attention, and takes the tone of the worst', () => {
  const [critical, warning, inactive] = (['critical', 'warning', 'inactive'] as const).map((health) => ({ conditions: [condition({ health })] }));
  expect([attentionWords([warning!, critical!, inactive!]), concernTone([warning!, critical!])]).toEqual(['2 need attention', 'bad']);
  expect([attentionWords([inactive!]), concernTone([inactive!])]).toEqual(['', null]);
});

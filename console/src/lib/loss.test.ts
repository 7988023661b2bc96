// The words and charts of lost records.
import { expect, test } from 'vitest';
import { lostWords, seriesOfPoints, whenWords } from './loss';
import { span } from './time';

const NOW = Date.parse('2027-01-04T12:00:00Z');
const MINUTE = 60_000;

test('a small loss is never rounded to nothing', () => {
  expect([[0, 0], [1, 0.00001], [530, 0.3145]].map(([lost = 0, lost_share = 0]) => lostWords({ lost, lost_share }))).toEqual(['0', '1 (<0.1 %)', expect.stringMatching(/^530 \(31\.[45] %\)$/)]);
});

test('a loss is ongoing only if the server says so', () => {
  const past = { losing_since: null, lost_from: '2027-01-04T11:00:00Z', lost_until: '2027-01-04T11:40:00Z' };
  expect(whenWords(past, NOW)).toBe(`between ${span(60 * MINUTE)} and ${span(20 * MINUTE)} ago`);
  expect(whenWords({ ...past, losing_since: '2027-01-04T11:42:00Z' }, NOW)).toBe(`ongoing for ${span(18 * MINUTE)}`);
});

test('a step without figures is a gap, not a zero', () => {
  expect(seriesOfPoints({ start: 60, interval_seconds: 60 }, [0, null, 5, null])).toEqual([[60, 120, 180], [0, null, 5]]);
});

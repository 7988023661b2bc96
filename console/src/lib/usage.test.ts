// Chart series respect the time range and show outages as gaps.
import { expect, test } from 'vitest';
import { seriesOf } from './usage';

test('old samples are dropped and missing ones leave a gap', () => {
  const points = [0, 30, 61, 300].map((at, cpu) => ({ at, cpu, memory_bytes: 0, requests: 0, errors: 0 }));
  expect(seriesOf({ interval_seconds: 30, points }, 'cpu', 30, 330)).toEqual([[30, 61, 91, 300], [1, 2, null, 3]]);
  expect(seriesOf({ interval_seconds: 30, points }, 'cpu', 100, 400)).toEqual([[300, 400], [3, null]]);
});

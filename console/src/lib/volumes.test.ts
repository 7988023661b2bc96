// Backup options and retention.
import { expect, test } from 'vitest';
import { cleanOptions, retentionWords } from './volumes';

test('commands are sent only in dump mode', () => {
  const options = { target: 's3', dump_command: 'pg_dumpall', restore_command: '', service: null };
  expect(cleanOptions({ ...options, mode: 'dump' })).toEqual({ target: 's3', mode: 'dump', dump_command: 'pg_dumpall' });
  expect(cleanOptions({ ...options, mode: 'live' })).toEqual({ target: 's3', mode: 'live' });
});

test('retention names only the rules that are set', () => {
  expect(retentionWords({ last: 7, daily: 0, weekly: 4, monthly: 0 })).toBe('last 7, 4 weekly');
});

// A whole and its parts.
import { render } from '@testing-library/svelte';
import { expect, test } from 'vitest';
import { markOf } from '../lib/states';
import Breakdown from './Breakdown.svelte';

test('each part has a number, a word and its link, and empty parts are left out', () => {
  const shares = [{ mark: markOf('config', 'failed'), amount: 2, href: '/agents?config_state=failed' }, { mark: markOf('config', 'drifted'), amount: 0 }];
  const { getByRole, getAllByRole } = render(Breakdown, { label: 'Agents', shares });
  expect(getAllByRole('listitem')).toHaveLength(1);
  expect(getByRole('link', { name: '2 failed' }).getAttribute('href')).toBe('/agents?config_state=failed');
});

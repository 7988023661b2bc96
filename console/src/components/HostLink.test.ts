// A host's name, for users with and without a scope.
import { render } from '@testing-library/svelte';
import { flushSync } from 'svelte';
import { afterEach, expect, test } from 'vitest';
import { session } from '../lib/session.svelte';
import HostLink from './HostLink.svelte';

afterEach(() => void ([session.scope, session.hosts] = [null, []]));

test('only a host that the user can open is a link', () => {
  const { queryByRole, getByText } = render(HostLink, { name: 'eu-1' });
  expect(queryByRole('link')?.getAttribute('href')).toBe('/hosts/eu-1');
  flushSync(() => (session.scope = { projects: ['shop'] }));
  expect(queryByRole('link')).toBeNull();
  getByText('eu-1');
  flushSync(() => (session.hosts = ['eu-1']));
  expect(queryByRole('link')).not.toBeNull();
});

// The main navigation: its groups and the current page.
import { render, within } from '@testing-library/svelte';
import { expect, test } from 'vitest';
import SideNav from './SideNav.svelte';

const props = { page: 'revision', open: true, onnavigate: () => {} } as const;

test('pages are grouped by Fleet, Apps and Administration', () => {
  const { getByRole } = render(SideNav, props);
  const links = (name: string) => within(getByRole('group', { name })).getAllByRole('link').map((link) => link.textContent);
  expect(links('Fleet')).toEqual(['Agents', 'Configurations', 'Rollouts', 'Usage', 'Packages']);
  expect(links('Apps')).toEqual(['Projects', 'Hosts', 'Backups']);
  expect(links('Administration')).toEqual(['Activity', 'Settings']);
});

test('a detail page marks its section as current', () => {
  const { getByRole } = render(SideNav, props);
  expect(getByRole('link', { name: 'Configurations' }).getAttribute('aria-current')).toBe('page');
  expect(getByRole('link', { name: 'Agents' }).getAttribute('aria-current')).toBeNull();
});

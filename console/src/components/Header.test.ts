// The bar: the menu state, and a lost stream said in words.
import { render } from '@testing-library/svelte';
import { flushSync } from 'svelte';
import { expect, test } from 'vitest';
import { live } from '../lib/live.svelte';
import Header from './Header.svelte';

test('shows the menu state and a lost event stream', () => {
  const { getByRole, getByText } = render(Header, { menuOpen: true, onmenu: () => {}, onhelp: () => {}, onsearch: () => {} });
  expect(getByRole('button', { name: 'Menu' }).getAttribute('aria-expanded')).toBe('true');
  live.status = 'lost';
  flushSync();
  getByText(/not live, reconnecting/);
  live.status = 'connecting';
});

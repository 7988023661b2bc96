// "Needs attention" shows the server's status, and an unread status is not taken as healthy.
import { render } from '@testing-library/svelte';
import { expect, test } from 'vitest';
import { condition } from '../testing/conditions';
import AttentionList from './AttentionList.svelte';

const item = { kind: 'service' as const, subject: 'shop/web', count: 1, path: '/services/shop/web', silenced_until: null };

test('an entry links to its object and shows the next step, and a change under way is no entry', () => {
  const items = [{ ...item, condition: condition() }, { ...item, condition: condition({ health: 'progressing' }) }];
  const { getByRole, getByText } = render(AttentionList, { items, failed: false });
  expect(getByRole('link', { name: 'Service shop/web is down.' }).getAttribute('href')).toBe(item.path);
  expect(getByText('muster logs shop/web').tagName).toBe('CODE');
});

test('all is well only if the status was read', () => {
  expect(render(AttentionList, { items: [], failed: false }).container.textContent).toContain('Nothing needs attention.');
  expect(render(AttentionList, { items: [], failed: true }).container.textContent).not.toContain('Nothing needs attention.');
});

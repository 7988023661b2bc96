// How far a deployment is: what a service waits for, and no progress where it went back.
import { render } from '@testing-library/svelte';
import { expect, test } from 'vitest';
import { deployment } from '../testing/services';
import DeployedTable from './DeployedTable.svelte';

test('under way: releases, ready of wanted, what it waits for', () => {
  const { container } = render(DeployedTable, { deployment: deployment() });
  expect(container.textContent).toMatch(/waiting for\s*replica 2 to be ready/);
  expect(container.textContent).toContain('release 2 → 3');
  expect(container.textContent).toContain('1 of 2');
  expect(container.querySelector('rect.waiting')?.getAttribute('width')).toBe('50');
});

test('back again: no second copy of the reason, and nothing that looks like progress', () => {
  const [one] = deployment().services;
  const { container, getByText } = render(DeployedTable, { deployment: deployment({ state: 'rolled back', services: [{ ...one!, state: 'failed', waits_for: null, reason: 'pull access denied' }] }) });
  getByText('failed');
  expect(container.textContent).not.toContain('pull access denied');
  expect(container.querySelector('svg rect.ground')).toBeNull();
});

test('a long wait is shown whole, across all columns', () => {
  const waits_for = `replica 1 to be ready: ${'the check fails, '.repeat(10)}it has 300 s, and gets more if you deploy again with x-muster.deadline; to give up, run muster deployments abort 7`;
  const { getByText, getAllByRole } = render(DeployedTable, { deployment: deployment({ services: [{ ...deployment().services[0]!, waits_for }] }) });
  expect(getByText(waits_for).closest('td')?.getAttribute('colspan')).toBe(String(getAllByRole('columnheader').length));
});

// The bars of finished deployments.
import { render } from '@testing-library/svelte';
import { expect, test } from 'vitest';
import { deployment } from '../testing/services';
import DeploymentBars from './DeploymentBars.svelte';

test('the oldest comes first, heights follow durations, and a running one has no bar', () => {
  const deployments = [deployment({ id: '3' }), deployment({ id: '2', state: 'rolled back', finished_at: '2026-11-30T03:00:40.000Z' }), deployment({ id: '1', state: 'done', finished_at: '2026-11-30T03:00:10.000Z' })];
  const bars = render(DeploymentBars, { deployments }).getByRole('img', { name: '2 finished deployments, of which 1 failed' }).querySelectorAll('i');
  expect([...bars].map(({ title, style }) => [title, style.height])).toEqual([['Deployment 1: done after 10 s', '25%'], ['Deployment 2: rolled back after 40 s', '100%']]);
});

// A failed deployment's notice, with the server's advice on a rollback.
import { render } from '@testing-library/svelte';
import { expect, test } from 'vitest';
import { deployment } from '../testing/services';
import DeploymentFailure from './DeploymentFailure.svelte';

const failure = { reason: 'web: it exited with code 1', next_step: 'If it broke the data, run `muster rollback shop --data`.' };

test.each(['failed', 'rolled back'] as const)('%s: the next step, with its command as code', (state) => {
  const alert = render(DeploymentFailure, { deployment: deployment({ ...failure, state }), isLatest: true }).getByRole('alert');
  expect(alert.querySelector('p')?.textContent.trim()).toBe('If it broke the data, run muster rollback shop --data.');
  expect(alert.querySelector('code')?.textContent).toBe('muster rollback shop --data');
});

test('the advice of an older deployment is marked, because its command would undo a later one', () => {
  const { container } = render(DeploymentFailure, { deployment: deployment({ ...failure, state: 'failed' }), isLatest: false });
  expect(container.textContent).toMatch(/out of date:\s+If it broke the data/);
});

test('backups alone lead to no advice', () => {
  const backups = [{ service: 'db', volume: 'data', id: 'bak_1', taken_at: '2026-11-30T03:00:00.000Z', error: null }];
  const { container } = render(DeploymentFailure, { deployment: deployment({ ...failure, state: 'failed', next_step: null, backups }), isLatest: true });
  expect(container.textContent).not.toContain('rollback');
});

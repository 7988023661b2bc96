// An agent's packages and connection settings, in the states that the server reports.
import { render } from '@testing-library/svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { assignments } from '../lib/assignments';
import AgentAssignments from './AgentAssignments.svelte';

afterEach(() => vi.restoreAllMocks());

test('a package that is assigned but not yet released is waiting', async () => {
  vi.spyOn(assignments, 'ofAgent').mockResolvedValue({
    items: [{ assignment: '7', kind: 'package', config: 'package/otelcol', revision: null, version: null, state: 'unmanaged', reason: null }],
  });
  const { findByText, queryByText } = render(AgentAssignments, { uid: 'u' });
  await findByText('waiting');
  expect(queryByText('unmanaged')).toBeNull();
});

test('a layer is listed as a layer', async () => {
  vi.spyOn(assignments, 'ofAgent').mockResolvedValue({ items: [{ assignment: '8', kind: 'config', config: 'redact', revision: 1, version: null, state: 'in sync', reason: null }] });
  const { findByRole, queryByText } = render(AgentAssignments, { uid: 'u' });
  expect((await findByRole('region', { name: 'Layers' })).textContent).toContain('redact');
  expect(queryByText('Packages and connection settings')).toBeNull();
});

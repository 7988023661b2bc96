// A build that rejects a configuration shows its error, and the offered renames become part of the rollout.
import { fireEvent, render } from '@testing-library/svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { assignments } from '../lib/assignments';
import BuildCheck from './BuildCheck.svelte';

afterEach(() => void vi.restoreAllMocks());

test('the error is shown until the renames are chosen', async () => {
  const offer = [{ config: 'edge', revision: 1, renames: [{ section: 'exporters', from: 'otlphttp', to: 'otlp_http' }] }];
  vi.spyOn(assignments, 'checkBuild').mockResolvedValue({
    pending: false,
    offer,
    results: [{
      configs: [{ config: 'edge', revision: 1 }], agents: 2,
      verdict: { state: 'invalid', agent: 'web-1', detail: 'unknown type' }, with_offer: { state: 'valid', agent: 'web-1', detail: null },
    }],
  });
  const onchange = vi.fn();
  const plan = { config: 'package/otelcol', revision: 2, selector: '', priority: 0 };
  const { findByRole, getByRole, getByText, queryByRole } = render(BuildCheck, { plan, onchange });
  expect((await findByRole('alert', {}, { timeout: 30_000 })).textContent).toContain('web-1: unknown type');
  await fireEvent.click(getByRole('checkbox'));
  expect(queryByRole('alert')).toBeNull();
  getByText('The build accepts edge revision 1 (2 agents) with the renames.');
  expect(onchange).toHaveBeenLastCalledWith(offer);
});

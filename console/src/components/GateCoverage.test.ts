// Gate coverage: a gate that is off is not one that sees nothing.
import { render } from '@testing-library/svelte';
import { expect, test } from 'vitest';
import GateCoverage from './GateCoverage.svelte';

test('each gate says how many agents it covers', () => {
  const { getAllByRole } = render(GateCoverage, { gates: { agents: 5, health: 4, components: null, telemetry: 0, validation: 2 } });
  expect(getAllByRole('listitem').map((item) => item.textContent)).toEqual([
    'Health gate: covers 4 of 5 agents', 'Component health gate: off', 'Telemetry gate: covers no agent; lost data goes unnoticed', '2 agents can validate the revision before the first stage',
  ]);
});

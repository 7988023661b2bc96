// Deciding which commit runs: promotion, and the pause that a rollback offers.
import { fireEvent, render } from '@testing-library/svelte';
import { afterEach, expect, test, vi } from 'vitest';
import { plans } from '../lib/plans';
import { services } from '../lib/services';
import { session } from '../lib/session.svelte';
import { sources } from '../lib/sources';
import { plan, release, service } from '../testing/services';
import { source } from '../testing/sources';
import ServiceActions from './ServiceActions.svelte';
import SourceControls from './SourceControls.svelte';

afterEach(() => {
  session.user = null;
  vi.restoreAllMocks();
});
const done = { value: undefined, etag: null, status: 200 };

test('a staging promotes the commit that was shown, not one that it deploys meanwhile', async () => {
  const promote = vi.spyOn(sources, 'promote').mockResolvedValue(done);
  const staging = source({ name: 'next', staging_of: 'shop', synced_commit: 'a'.repeat(40) });
  const { getByRole, rerender } = render(SourceControls, { source: staging, onchange: () => {} });
  await fireEvent.click(getByRole('button', { name: 'Promote next' }));
  await rerender({ source: { ...staging, synced_commit: 'b'.repeat(40) } });
  await fireEvent.submit(getByRole('button', { name: 'Promote commit', hidden: true }).closest('form')!);
  expect(promote).toHaveBeenCalledWith('next', 'a'.repeat(40), false);
});

test("a rollback offers to pause the project's source", async () => {
  session.user = { name: 'olga', role: 'operator' };
  vi.spyOn(sources, 'list').mockResolvedValue([source({ settings: { project: 'shop' } })]);
  vi.spyOn(plans, 'load').mockResolvedValue(plan({ summary: 'Roll shop/web back.' }));
  const pause = vi.spyOn(sources, 'pause').mockResolvedValue(done);
  const rollBack = vi.spyOn(services, 'rollBack').mockResolvedValue(done);
  const releases = [release(2, { current: true }), release(1)];
  const { findByLabelText, findByText, getByRole } = render(ServiceActions, { service: service(), releases, back: release(1), onclose: () => {} });
  await findByText('Roll shop/web back.');
  await fireEvent.click(await findByLabelText(/Pause the Git source shop/));
  await fireEvent.submit(getByRole('button', { name: 'Roll 1 service back to release 1', hidden: true }).closest('form')!);
  await vi.waitFor(() => expect(rollBack).toHaveBeenCalled());
  expect(pause).toHaveBeenCalledWith('shop');
});

// The timeline of a continuous backup.
import { render } from '@testing-library/svelte';
import { expect, test, vi } from 'vitest';
import { clock } from '../lib/clock.svelte';
import { services, type Deployment } from '../lib/services';
import type { Volume } from '../lib/volumes';
import LogTimeline from './LogTimeline.svelte';

const ago = (hours: number) => new Date(clock.now - hours * 3_600_000).toISOString();

test('periods, gaps and the deployments since the first base are in their places', async () => {
  const items = [{ id: '7', created_at: ago(25) }, { id: '6', created_at: ago(101) }] as Deployment[];
  vi.spyOn(services, 'deployments').mockResolvedValue({ items, next: null });
  const volume = { project: 'shop', name: 'data', schedule: { continuous: true }, restorable_periods: [{ from: ago(100), until: ago(60) }, { from: ago(50), until: ago(1) }] } as Volume;
  const { findAllByRole, getByRole, getAllByText, container } = render(LogTimeline, { volume, backups: [], ondone: vi.fn() });
  const place = (length: string) => Math.round(parseFloat(length));
  expect((await findAllByRole('link')).map(({ style }) => place(style.left))).toEqual([75]);
  expect([...getByRole('img').querySelectorAll('i')].map(({ style }) => [place(style.left), place(style.width)])).toEqual([[0, 40], [50, 49]]);
  expect(getAllByText(/^Gap from/)).toHaveLength(1);
  expect(container.textContent).toContain('any writes of the last 1 h would be lost now');
});

// The sign-in page keeps its reason when requests that were in flight fail afterwards.
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { api } from './api';
import { session } from './session.svelte';

beforeEach(() => {
  vi.stubGlobal('fetch', async (_: string, { method }: RequestInit) => new Response(null, { status: method === 'DELETE' ? 204 : 401 }));
  session.phase = 'in';
});

afterEach(() => {
  vi.unstubAllGlobals();
});

test('a late 401 keeps the sign-out message', async () => {
  await session.signOut();
  await expect(api.overview()).rejects.toMatchObject({ status: 401 });
  expect([session.phase, session.note]).toEqual(['out', 'You are signed out.']);
});

test('a second 401 keeps the message about the ended session', async () => {
  await Promise.allSettled([api.overview(), api.agents('')]);
  expect([session.phase, session.note]).toEqual(['out', 'Your session has ended. Sign in again to continue.']);
});

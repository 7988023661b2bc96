// Signing out leaves nothing of the user, in this tab and in others. A session that only ended keeps its owner's drafts.
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { api } from './api';
import { live } from './live.svelte';
import { isOutOfScope } from './navigation';
import { session } from './session.svelte';
import { claimStorage, readStored, store } from './storage';

const reload = vi.fn();
const drafts = () => [readStored('localStorage', 'draft.web'), readStored('sessionStorage', 'form /sources')];
const answer = (body: object | null, status = 200) => vi.stubGlobal('fetch', async () => new Response(body && JSON.stringify(body), { status }));
const signedIn = (name: string, more = {}) => answer({ user: { name, role: 'operator' }, csrf: 'c', scope: null, ...more });

beforeEach(async () => {
  vi.spyOn(window.location, 'reload').mockImplementation(reload);
  vi.spyOn(live, 'start').mockImplementation(() => {});
  session.phase = 'out';
  signedIn('ann');
  await session.signIn('ann', 'password');
  store('localStorage', 'draft.web', 'text');
  store('sessionStorage', 'form /sources', 'text');
});

afterEach(() => {
  Object.assign(session, { phase: 'asking', user: null, scope: null, note: '', lacksSecondFactor: false });
  localStorage.clear();
  reload.mockClear();
  vi.unstubAllGlobals();
  vi.restoreAllMocks();
});

test('signing out deletes drafts, keeps the signing keys, and loads the page anew', async () => {
  localStorage.setItem('muster.signing-keys', 'key');
  answer(null, 204);
  await session.signOut();
  expect([drafts(), localStorage.getItem('muster.signing-keys'), reload.mock.calls.length]).toEqual([[null, null], 'key', 1]);
});

test('the sign-out message outlasts the reload and late requests', async () => {
  answer(null, 401);
  await session.signOut();
  await session.ask();
  await expect(api.overview()).rejects.toMatchObject({ status: 401 });
  expect([session.phase, session.note]).toEqual(['out', 'You are signed out.']);
});

test('a sign-out that the server did not get does not look like one', async () => {
  answer(null, 502);
  await expect(session.signOut()).rejects.toMatchObject({ status: 502 });
  expect([session.phase, drafts()]).toEqual(['in', ['text', 'text']]);
});

test('a tab follows a sign-out in another', async () => {
  store('localStorage', 'session', { isOut: true });
  window.dispatchEvent(new StorageEvent('storage', { key: 'muster.session' }));
  await vi.waitFor(() => expect(reload).toHaveBeenCalled());
  expect(drafts()).toEqual([null, null]);
});

test('a session that ended says so once, and its user finds her drafts again', async () => {
  answer(null, 401);
  await Promise.allSettled([api.overview(), api.agents('')]);
  expect([session.phase, session.note]).toEqual(['out', 'Your session has ended. Sign in again to continue.']);
  signedIn('ann');
  await session.signIn('ann', 'password');
  expect([session.phase, drafts(), reload.mock.calls.length]).toEqual(['in', ['text', 'text'], 0]);
});

test("another user gets neither the last one's page nor her drafts", async () => {
  signedIn('bob');
  await session.signIn('bob', 'password');
  expect([session.phase, reload.mock.calls.length]).toEqual(['leaving', 1]);
  claimStorage('bob');
  expect(drafts()).toEqual([null, null]);
});

test('pages follow the scope that the server reports', async () => {
  const pages = ['/', '/services', '/hosts', '/hosts/', '/hosts?q=eu', '/agents', '/configs', '/sources', '/settings/account'];
  expect(pages.filter(isOutOfScope)).toEqual([]);
  signedIn('ann', { scope: { projects: ['shop'], hosts: [], agents: ['team=shop'] } });
  await session.refresh();
  expect(pages.filter(isOutOfScope)).toEqual(['/hosts', '/hosts/', '/hosts?q=eu', '/configs', '/sources']);
});

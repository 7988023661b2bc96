// One-time links: /login#CODE, which `muster dev` prints, and the invite link /login#user=NAME&invite=CODE.
import { api } from './api';
import { router } from './router.svelte';

/** The invite in the address, if there is one. */
export function currentInvite(): { username: string; code: string } | null {
  const fields = new URLSearchParams(router.path === '/login' ? router.hash.slice(1) : '');
  const username = fields.get('user');
  return username ? { username, code: fields.get('invite') ?? '' } : null;
}

/** Exchanges the code in the address for a session cookie. Returns why that failed, or ''. */
export async function redeemLoginLink(): Promise<string> {
  if (router.path !== '/login' || currentInvite()) return '';
  const code = router.hash.slice(1);
  router.go('/', true);
  if (code === '') return '';
  const body = JSON.stringify({ code });
  const response = await fetch(`${api.base}/dev/login`, { method: 'POST', headers: { 'content-type': 'application/json' }, body });
  return response.ok ? '' : 'This link is wrong or was already used. Sign in with your password, or restart muster dev for a new link.';
}

// The one-time link that `muster dev` prints: /login#CODE.
import { api } from './api';
import { router } from './router.svelte';

/** Exchanges the code in the address for a session cookie. Returns why that failed, or ''. */
export async function redeemLoginLink(): Promise<string> {
  if (router.path !== '/login') return '';
  const code = router.hash.slice(1);
  router.go('/', true);
  if (code === '') return '';
  const body = JSON.stringify({ code });
  const response = await fetch(`${api.base}/dev/login`, { method: 'POST', headers: { 'content-type': 'application/json' }, body });
  return response.ok ? '' : 'This link is wrong or was already used. Sign in with your password, or restart muster dev for a new link.';
}

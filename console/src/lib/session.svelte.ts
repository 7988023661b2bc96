// Who is signed in. The cookie itself is out of reach of script; this holds what the server says about it.
// All tabs share the cookie, so each follows a sign-in or a sign-out in another. A page that has shown one user's data is
// loaded anew before it shows another's, which empties every cache.
import { tick } from 'svelte';
import { api, ApiError, type Role, type Session } from './api';
import { live } from './live.svelte';
import { redeemLoginLink } from './login-link';
import type { Schema } from './openapi';
import { claimStorage, forgetUser, onStored, readStored, store } from './storage';

const ROLES: Role[] = ['viewer', 'operator', 'admin'];
const ENDED = 'Your session has ended. Sign in again to continue.';

class SessionState {
  /** 'asking' until the server has said whether the cookie still holds, and 'leaving' until the page has reloaded. */
  phase = $state<'asking' | 'out' | 'in' | 'leaving' | 'unreachable'>('asking');
  user = $state<Session['user'] | null>(null);
  /** Where the user's role applies; null is everywhere. */
  scope = $state.raw<Schema['Scope'] | null>(null);
  /** For a user with a scope, the names of the hosts in it. */
  hosts = $state.raw<string[]>([]);
  /** Null until the server has answered. */
  methods = $state.raw<Schema['SignInMethods'] | null>(null);
  /** Why the sign-in page is shown to somebody who was in. */
  note = $state('');
  /** Until the user sets one up, the server refuses everything else. */
  lacksSecondFactor = $state(false);
  /** Whose data this page has shown. */
  #shown: string | null = null;
  #isRefreshing = false;

  constructor() {
    // Requests that were in flight also fail with 401, and must not replace the reason that is shown.
    api.onSignedOut = () => {
      if (this.phase === 'in') this.#out(ENDED);
    };
    api.onForbidden = () => this.#isRefreshing || void this.refresh();
    onStored('session', () => {
      const isOut = readStored<{ isOut: boolean }>('localStorage', 'session')?.isOut;
      void (isOut && this.#shown ? this.#leave(true) : this.refresh());
    });
    // The Back button can revive a page that was left before the sign-out.
    window.addEventListener('pageshow', ({ persisted }) => persisted && void this.refresh());
  }

  /** Why somebody with this role may not do what needs another one; null when they may. */
  whyNot(needs: Role): string | null {
    const mine = this.user?.role ?? 'viewer';
    if (ROLES.indexOf(mine) >= ROLES.indexOf(needs)) return null;
    return `Requires the ${needs} role; your role is ${mine}.`;
  }

  /** The same for what concerns the whole installation. */
  whyNotEverywhere(needs: Role): string | null {
    return this.scope ? 'Requires a role without a scope.' : this.whyNot(needs);
  }

  seesHost(name: string): boolean {
    return this.scope === null || this.hosts.includes(name);
  }

  async ask(): Promise<void> {
    let note = '';
    try {
      if (window.history.state?.isSignedOut) note = 'You are signed out.';
      note = (await redeemLoginLink()) || note;
      await this.#in(await api.session());
      announce(false);
    } catch (error) {
      if (error instanceof ApiError && (error.status === 401 || error.status === 403)) this.#out(note);
      else this.phase = 'unreachable';
    }
  }

  async signIn(username: string, password: string, code?: string): Promise<void> {
    await this.#in(await api.signIn(username, password, code));
    announce(false);
  }

  /** With `stay`, the page remains, for another user to sign in on. */
  async signOut(stay = false): Promise<void> {
    await api.signOut();
    announce(true);
    if (!stay) return this.#leave(true);
    this.#out('');
    forgetUser();
  }

  /** Reads again who is signed in, and with which rights. */
  async refresh(): Promise<void> {
    if (this.phase !== 'in') return;
    this.#isRefreshing = true;
    try {
      await this.#in(await api.session());
    } catch (error) {
      if (error instanceof ApiError && error.status === 401) api.onSignedOut();
    }
    this.#isRefreshing = false;
  }

  async #in({ user }: Session): Promise<void> {
    if (this.#shown !== null && this.#shown !== user.name) return this.#leave(false);
    const [{ scope }, totp] = await Promise.all([api.get<Schema['SessionScope']>('/session/scope'), api.get<Schema['TotpStatus']>('/session/totp')]);
    if (this.phase === 'leaving') return;
    claimStorage(user.name);
    this.#shown = user.name;
    // Pages load their data again when these change.
    if (JSON.stringify([user, scope]) !== JSON.stringify([this.user, this.scope])) {
      this.user = user;
      this.scope = scope;
    }
    this.lacksSecondFactor = Boolean(totp.required && !totp.enabled);
    this.note = '';
    this.phase = 'in';
    if (this.lacksSecondFactor) live.stop();
    else live.start();
  }

  async #leave(isSignedOut: boolean): Promise<void> {
    live.stop();
    this.phase = 'leaving';
    // An editor that is still open would store its draft again.
    await tick();
    if (isSignedOut) forgetUser();
    window.history.replaceState({ isSignedOut }, '', '/');
    window.location.reload();
  }

  #out(note: string): void {
    live.stop();
    this.user = null;
    this.hosts = [];
    this.note = note;
    this.phase = 'out';
    // Without an answer, the password form is shown.
    this.methods = null;
    api.signInMethods().then((methods) => (this.methods = methods), () => {});
  }
}

/** Tells the other tabs. Only a changed value makes an event. */
function announce(isOut: boolean): void {
  store('localStorage', 'session', { isOut, at: Date.now() });
}

export const session = new SessionState();

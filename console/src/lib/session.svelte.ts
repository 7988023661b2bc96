// Who is signed in. The cookie itself is out of reach of script; this holds what the server says about it.
import { api, ApiError, type Role, type Session } from './api';
import { live } from './live.svelte';
import { redeemLoginLink } from './login-link';
import type { Schema } from './openapi';

const ROLES: Role[] = ['viewer', 'operator', 'admin'];

class SessionState {
  /** 'asking' until the server has said whether the cookie still holds. */
  phase = $state<'asking' | 'out' | 'in' | 'unreachable'>('asking');
  user = $state<Session['user'] | null>(null);
  /** Where the user's role applies; null is everywhere. */
  scope = $state.raw<Schema['Scope'] | null>(null);
  /** For a user with a scope, the names of the hosts in it. */
  hosts = $state.raw<string[]>([]);
  /** Null until the server has answered. */
  methods = $state.raw<Schema['SignInMethods'] | null>(null);
  /** Why the sign-in page is shown to somebody who was in. */
  note = $state('');

  constructor() {
    // Requests that were in flight also fail with 401, and must not replace the reason that is shown.
    api.onSignedOut = () => {
      if (this.phase === 'in') this.#out('Your session has ended. Sign in again to continue.');
    };
  }

  /** Why somebody with this role may not do what needs another one; null when they may. */
  whyNot(needs: Role): string | null {
    const mine = this.user?.role ?? 'viewer';
    if (ROLES.indexOf(mine) >= ROLES.indexOf(needs)) return null;
    return `Requires the ${needs} role; your role is ${mine}.`;
  }

  seesHost(name: string): boolean {
    return this.scope === null || this.hosts.includes(name);
  }

  async ask(): Promise<void> {
    let note = '';
    try {
      note = await redeemLoginLink();
      await this.#in(await api.session());
    } catch (error) {
      if (error instanceof ApiError && (error.status === 401 || error.status === 403)) this.#out(note);
      else this.phase = 'unreachable';
    }
  }

  async signIn(username: string, password: string, code?: string): Promise<void> {
    await this.#in(await api.signIn(username, password, code));
  }

  async signOut(): Promise<void> {
    await api.signOut();
    this.#out('You are signed out.');
  }

  async #in(session: Session): Promise<void> {
    this.scope = (await api.get<Schema['SessionScope']>('/session/scope')).scope;
    this.user = session.user;
    this.note = '';
    this.phase = 'in';
    live.start();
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

export const session = new SessionState();

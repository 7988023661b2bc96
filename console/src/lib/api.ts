// The typed client of /api/v1: one function per call, the shapes as the server sends them, and one error type.
// It knows nothing of pages; live events are in events.ts.
import type { Schema } from './openapi';

export type HealthWord = 'healthy' | 'unhealthy' | 'unknown';
export type ConfigState = Schema['ConfigState'];
export type Role = Schema['Role'];
export type Standing = Schema['AgentConfig'];
export type AgentSummary = Schema['AgentSummary'];
export type Attribute = Schema['Attribute'];
export type Health = Schema['Health'];
export type ConfigFile = Schema['ConfigFile'];
export type AgentDetail = Versioned<Schema['AgentDetail']>;
export type Strategy = Schema['RolloutStrategy'];
export type Stage = Schema['RolloutStage'];
export type Assignment = Schema['Assignment'];
export type AgentPage = Schema['AgentPage'];
export type Overview = Schema['Overview'];

/** A thing that can change, with the version to send back when changing it. */
export interface Tagged<T> {
  value: T;
  etag: string | null;
  status: number;
}

/** An object with its `ETag` header. The items of a list have that field already. */
export type Versioned<T> = T & { etag?: string | null };
/** The condition of a write: the version that filled the form, or `CREATE`. */
export type Version = string | null | undefined;
/** Refuses to replace an object that exists. */
export const CREATE = '*';

export type CreatedToken = Schema['CreatedToken'];
export type Session = Schema['Session'];

/** What went wrong with a call. `status` 0 means that no answer came at all. */
export class ApiError extends Error {
  readonly status: number;
  readonly title: string;
  /** The query parameter or body field that is at fault, where the server names one. */
  readonly field: string | null;
  /** Seconds the server asks to wait, from Retry-After. */
  readonly retryAfter: number | null;
  /** The whole problem document. */
  readonly said: Record<string, unknown>;

  constructor(
    status: number, title: string, detail: string, field: string | null = null, retryAfter: number | null = null, said: Record<string, unknown> = {},
  ) {
    super(detail);
    this.status = status;
    this.title = title;
    this.field = field;
    this.retryAfter = retryAfter;
    this.said = said;
  }

  is(problem: string): boolean {
    return this.said.type === `urn:muster:problem:${problem}`;
  }

  /** Whether someone else changed the object after it was read. */
  get isStale(): boolean {
    return this.status === 412 && !this.is('exists') && !this.is('unsupported-condition');
  }
}

/** Whatever was thrown, as the one error that pages show. */
export function asApiError(cause: unknown): ApiError {
  return cause instanceof ApiError ? cause : new ApiError(0, 'console error', String(cause));
}

type Fetch = (input: string, init?: RequestInit) => Promise<Response>;

/** How long the same POST counts as a retry of one whose answer was lost. */
const RETRY_MS = 120_000;

export class Api {
  readonly base = '/api/v1';
  /** How far the server's clock is ahead of ours, in ms; ages are told by the server's clock. */
  skew = 0;
  /** Called when the server no longer knows our session. */
  onSignedOut: () => void = () => {};
  /** Called when the server refuses a request, because the user's rights may have changed. */
  onForbidden: () => void = () => {};
  #csrf = '';
  /** The idempotency keys of POSTs that may have taken effect, by request. */
  readonly #unanswered = new Map<string, string>();
  readonly #fetch: Fetch;

  constructor(fetcher: Fetch = (input, init) => fetch(input, init)) {
    this.#fetch = fetcher;
  }

  async session(): Promise<Session> {
    return this.#keep(await this.#call<Session>('GET', '/session', undefined, false));
  }

  async signIn(username: string, password: string, code?: string): Promise<Session> {
    return this.#keep(await this.#call<Session>('POST', code ? '/sign-in/totp' : '/session', { username, password, code }, false));
  }

  signInMethods(): Promise<Schema['SignInMethods']> {
    return this.#call('GET', '/sign-in', undefined, false);
  }

  async signOut(): Promise<void> {
    await this.#call<void>('DELETE', '/session', undefined, false).catch((error: ApiError) => (error.status === 401 ? null : Promise.reject(error)));
  }

  overview(): Promise<Overview> {
    return this.#call('GET', '/overview');
  }

  /** `query` is the query string as queryString in agent-query.ts makes it, without the question mark. */
  agents(query: string): Promise<AgentPage> {
    return this.#call('GET', query ? `/agents?${query}` : '/agents');
  }

  /** The keys of attributes and labels that some agent has. */
  attributeKeys(): Promise<Schema['AttributeKeys']> {
    return this.#call('GET', '/agents/attribute-keys?limit=500');
  }

  agent(uid: string): Promise<AgentDetail> {
    return this.versioned(`/agents/${encodeURIComponent(uid)}`);
  }

  forget(uid: string): Promise<void> {
    return this.#call('DELETE', `/agents/${encodeURIComponent(uid)}`);
  }

  createToken(label: string, expiresInSeconds: number | null, agents: Pick<Schema['NewToken'], 'agent_labels' | 'agent_expiry_seconds'>): Promise<CreatedToken> {
    return this.#call('POST', '/tokens', { label, expires_in_seconds: expiresInSeconds, ...agents });
  }

  /** Opens the event stream; the caller reads its body. */
  async events(lastId: string | null, signal: AbortSignal): Promise<Response> {
    const headers: Record<string, string> = { accept: 'text/event-stream' };
    if (lastId) headers['last-event-id'] = lastId;
    return this.#checked(await this.#send('/events', { headers, signal, cache: 'no-store' }), true);
  }

  /** Opens a stream of lines; the caller reads its body. */
  async lines(path: string, signal: AbortSignal): Promise<Response> {
    return this.#checked(await this.#send(path, { headers: { accept: 'application/x-ndjson' }, signal, cache: 'no-store' }), true);
  }

  #keep(session: Session): Session {
    this.#csrf = session.csrf;
    return session;
  }

  get<T>(path: string): Promise<T> {
    return this.#call('GET', path);
  }

  /** Reads a thing together with its version. */
  tagged<T>(path: string): Promise<Tagged<T>> {
    return this.#exchange('GET', path, undefined, {}, true);
  }

  async versioned<T extends object>(path: string): Promise<Versioned<T>> {
    const { value, etag } = await this.tagged<T>(path);
    return { ...value, etag };
  }

  /** Changes something, if it still has this version. */
  write<T>(method: 'POST' | 'PUT' | 'PATCH' | 'DELETE', path: string, body?: unknown, version?: Version): Promise<Tagged<T>> {
    const headers: Record<string, string> = version ? { [version === CREATE ? 'if-none-match' : 'if-match']: version } : {};
    return method === 'POST' ? this.#post(path, body, headers) : this.#exchange(method, path, body, headers, true);
  }

  /** Deletes an object, unless someone has changed it since it was read as `seen`. */
  remove(path: string, seen: { etag?: Version }): Promise<Tagged<void>> {
    return this.write('DELETE', path, undefined, seen.etag);
  }

  /** Takes effect once: after a lost answer, both our retry and the user's carry the first attempt's key. */
  async #post<T>(path: string, body: unknown, headers: Record<string, string>): Promise<Tagged<T>> {
    const request = JSON.stringify([path, body, headers]);
    const key = this.#unanswered.get(request) ?? randomKey();
    this.#unanswered.delete(request);
    const send = () => this.#exchange<T>('POST', path, body, { ...headers, 'idempotency-key': key }, true);
    try {
      return await send().catch((error: ApiError) => (error.status === 0 ? send() : Promise.reject(error)));
    } catch (cause) {
      const error = asApiError(cause);
      if (error.status < 400 || error.status >= 500 || error.is('in-progress')) {
        this.#unanswered.set(request, key);
        setTimeout(() => this.#unanswered.get(request) === key && this.#unanswered.delete(request), RETRY_MS);
      }
      throw error;
    }
  }

  /** Sends a file. Uses XMLHttpRequest because fetch cannot report upload progress. */
  async upload<T = void>(path: string, file: Blob, { signal, onprogress, method = 'PUT' }: { signal: AbortSignal; onprogress: (share: number) => void; method?: 'PUT' | 'PATCH' }): Promise<T> {
    signal.throwIfAborted();
    const request = new XMLHttpRequest();
    request.open(method, this.base + path);
    request.setRequestHeader('content-type', 'application/octet-stream');
    request.setRequestHeader('x-csrf-token', this.#csrf);
    request.upload.onprogress = ({ loaded, total }) => onprogress(loaded / (total || 1));
    const abort = (): void => request.abort();
    signal.addEventListener('abort', abort);
    await new Promise((resolve) => {
      request.onloadend = resolve;
      request.send(file);
    });
    signal.removeEventListener('abort', abort);
    if (request.status === 0) throw new ApiError(0, 'no answer', 'the upload was interrupted; check the connection and try again');
    await this.#checked(new Response(request.responseText || null, { status: request.status }), true);
    return JSON.parse(request.responseText || 'null') as T;
  }

  async #call<T>(method: string, path: string, body?: unknown, needsSession = true): Promise<T> {
    return (await this.#exchange<T>(method, path, body, {}, needsSession)).value;
  }

  async #exchange<T>(method: string, path: string, body: unknown, more: Record<string, string>, needsSession: boolean): Promise<Tagged<T>> {
    const headers: Record<string, string> = { accept: 'application/json', ...more };
    if (body !== undefined) headers['content-type'] = 'application/json';
    if (method !== 'GET' && this.#csrf) headers['x-csrf-token'] = this.#csrf;
    const init: RequestInit = { method, headers, cache: 'no-store', credentials: 'same-origin' };
    if (body !== undefined) init.body = JSON.stringify(body);
    const answer = await this.#checked(await this.#send(path, init), needsSession);
    const tagged = { etag: answer.headers.get('etag'), status: answer.status };
    if (answer.status === 204) return { ...tagged, value: undefined as T };
    try {
      return { ...tagged, value: (await answer.json()) as T };
    } catch {
      throw new ApiError(answer.status, 'invalid response', `the response to ${method} ${this.base}${path} is not JSON`);
    }
  }

  async #send(path: string, init: RequestInit): Promise<Response> {
    try {
      return await this.#fetch(this.base + path, init);
    } catch (cause) {
      if (init.signal?.aborted) throw cause;
      throw new ApiError(0, 'no answer', 'server unreachable; check that it is running and the network is up');
    }
  }

  async #checked(answer: Response, needsSession: boolean): Promise<Response> {
    this.#readClock(answer);
    if (answer.ok) return answer;
    if (answer.status === 401 && needsSession) this.onSignedOut();
    if (answer.status === 403 && needsSession) this.onForbidden();
    throw await problem(answer);
  }

  #readClock(answer: Response): void {
    const served = Date.parse(answer.headers.get('date') ?? '');
    if (Number.isNaN(served)) return;
    // The header has whole seconds, so a small difference means nothing.
    const ahead = served - Date.now();
    this.skew = Math.abs(ahead) > 2500 ? ahead : 0;
  }
}

/** 128 random bits as hex. Not randomUUID, which browsers keep from consoles that are reached over plain HTTP. */
function randomKey(): string {
  return [...crypto.getRandomValues(new Uint8Array(16))].map((byte) => byte.toString(16).padStart(2, '0')).join('');
}

/** Reads an application/problem+json body; an answer of another shape (a proxy's page) is told by its status. */
async function problem(answer: Response): Promise<ApiError> {
  const body: unknown = await answer.json().catch(() => null);
  const said = (typeof body === 'object' && body !== null ? body : {}) as Record<string, unknown>;
  const text = (value: unknown): string | null => (typeof value === 'string' && value !== '' ? value : null);
  const title = text(said.title) ?? `HTTP ${answer.status}`;
  const wait = Number(answer.headers.get('retry-after') ?? NaN);
  return new ApiError(
    answer.status,
    title,
    text(said.detail) ?? 'the server, or a proxy in front of it, gave an unexpected response; try again',
    text(said.field),
    Number.isFinite(wait) ? wait : null,
    said,
  );
}

export const api = new Api();

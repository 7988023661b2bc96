// Users, API tokens, enrolment tokens and the own password as the API has them.
import { api, type Role, type Tagged } from './api';
import type { Schema } from './openapi';
import type { Scope } from './scopes';

export type CreatedAccess = Schema['CreatedAccess'];
export type User = Schema['Account'];
export type ApiToken = Schema['ApiToken'];
export type LoginSession = Schema['UserSession'];
export type CreatedApiToken = Schema['CreatedApiToken'];
export type EnrolToken = Schema['Token'];
export type TokenRotation = Schema['TokenRotation'];

export const ROLES: Role[] = ['viewer', 'operator', 'admin'];
/** What each role may do, for the forms that give one. */
export const ROLE_WORDS: Record<Role, string> = {
  viewer: 'read-only access',
  operator: 'read access, and manages configurations, rollouts, hosts, services, labels and enrolment',
  admin: 'operator access, and manages users, all tokens and audit log exports',
};
export const LEAST_PASSWORD = 12;

const user = (name: string): string => `/users/${encodeURIComponent(name)}`;

export const access = {
  users: (): Promise<Schema['AccountList']> => api.get('/users'),
  addUser: (name: string, role: Role, scope: Scope | null): Promise<Tagged<User>> => api.write('POST', '/users', { name, role, scope }),
  changeUser: ({ name, etag }: User, change: Schema['AccountChange']): Promise<Tagged<User>> => api.write('PATCH', user(name), change, etag),
  sessions: async (name: string) => (await api.get<Schema['UserSessionList']>(`${user(name)}/sessions`)).items,
  endSession: (name: string, id: string) => api.write('DELETE', `${user(name)}/sessions/${encodeURIComponent(id)}`),
  createdBy: (name: string): Promise<Schema['CreatedAccessList']> => api.get(`${user(name)}/access`),
  removeUser: (seen: User) => api.remove(user(seen.name), seen),
  tokens: (): Promise<Schema['ApiTokenList']> => api.get('/api-tokens'),
  addToken: (label: string, role: Role, days: number | null, scope: Scope | null): Promise<Tagged<CreatedApiToken>> =>
    api.write('POST', '/api-tokens', { label, role, scope, ...(days ? { expires_in: `${days}d` } : {}) }),
  revoke: (id: string): Promise<Tagged<void>> => api.write('DELETE', `/api-tokens/${encodeURIComponent(id)}`),
  enrolTokens: (): Promise<Schema['TokenList']> => api.get('/tokens'),
  revokeEnrolToken: (id: string): Promise<Tagged<void>> => api.write('DELETE', `/tokens/${encodeURIComponent(id)}`),
  rotateEnrolToken: (id: string): Promise<Tagged<Schema['RotatedToken']>> => api.write('POST', `/tokens/${encodeURIComponent(id)}/rotate`),
  rotations: (): Promise<Schema['TokenRotationList']> => api.get('/token-rotations'),
  changePassword: (current: string, fresh: string): Promise<Tagged<void>> => api.write('POST', '/session/password', { current, new: fresh }),
};

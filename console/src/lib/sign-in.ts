// Client for the sign-in settings, CI rules and second factors.
import { api, type Version, type Versioned } from './api';
import type { Schema } from './openapi';

export type SignInSettings = Versioned<Schema['SignInSettings']>;
export type SsoGroup = Schema['SsoGroup'];
export type CiRule = Schema['CiRule'];

const part = encodeURIComponent;

export const signIn = {
  settings: () => api.versioned<SignInSettings>('/sign-in/settings'),
  setProvider: (provider: Schema['SsoProvider'], version: Version) => api.write('PUT', '/sign-in/provider', provider, version),
  removeProvider: (seen: SignInSettings) => api.remove('/sign-in/provider', seen),
  setGroup: (group: SsoGroup, version: Version) => api.write('PUT', '/sign-in/groups', group, version),
  removeGroup: (name: string, seen: SignInSettings) => api.remove(`/sign-in/groups/${part(name)}`, seen),
  setPasswordLogin: (change: Schema['PasswordLogin'], version: Version) => api.write('PUT', '/sign-in/password', change, version),
  ciRules: async () => (await api.get<Schema['CiRuleList']>('/sign-in/ci-rules')).items,
  addCiRule: (rule: CiRule) => api.write('POST', '/sign-in/ci-rules', rule),
  removeCiRule: (name: string) => api.write('DELETE', `/sign-in/ci-rules/${part(name)}`),
  totp: () => api.get<Schema['TotpStatus']>('/session/totp'),
  beginTotp: async (password: string) => (await api.write<Schema['TotpSecret']>('POST', '/session/totp', { password })).value,
  confirmTotp: async (code: string) => (await api.write<Schema['RecoveryCodes']>('POST', '/session/totp/confirm', { code })).value.recovery_codes,
  disableTotp: (code: string) => api.write('POST', '/session/totp/disable', { code }),
  resetTotp: (user: string) => api.write('DELETE', `/users/${part(user)}/totp`),
};

/** Lines of `name=value` as an object. */
export const pairsOf = (lines: string[]): Record<string, string> => Object.fromEntries(lines.map((line) => [line.replace(/\s*=.*/, ''), line.replace(/^[^=]*=?\s*/, '')]));
export const pairLines = (pairs: Record<string, string> = {}): string[] => Object.entries(pairs).map(([name, value]) => `${name}=${value}`);

// Client for /trust: the policy, the approval queue, agent credentials and client CAs.
import { api, type Version } from './api';
import type { Schema } from './openapi';

export const ORIGINS: Record<Origin, string> = { token: 'enrolment token', bootstrap: 'bootstrap certificate', anonymous: 'no credential' };
export type Origin = Schema['TrustOrigin'];
export type TrustAction = Schema['TrustAction'];
export type TrustPolicy = Schema['TrustPolicy'];
export type ApprovalRule = Schema['ApprovalRule'];
export type ClientAuthority = Schema['ClientAuthority'];
export type TrustStatus = Schema['TrustStatus'];
export type Credential = Schema['AgentCredential'];
export type AgentTrust = Schema['AgentTrust'];

type Decision = Schema['TrustDecision'];

export const trust = {
  status: () => api.versioned<TrustStatus>('/trust'),
  agents: (state: string, cursor: string) =>
    api.get<Schema['AgentTrustPage']>(`/trust/agents?${new URLSearchParams({ state, limit: '25', ...(cursor && { cursor }) })}`),
  agent: (uid: string) => api.get<AgentTrust>(`/trust/agents/${encodeURIComponent(uid)}`),
  decide: async (decision: Decision) => (await api.write<Schema['TrustOutcome']>('POST', '/trust/decisions', decision)).value,
  previewTokenRevocation: (id: string) => api.get<Schema['RevocationPreview']>(`/tokens/${encodeURIComponent(id)}/revoke-preview`),
  setPolicy: (change: Partial<TrustPolicy>, version: Version) => api.write('PATCH', '/trust/policy', change, version),
  addRule: (rule: ApprovalRule) => api.write('POST', '/trust/rules', rule),
  removeRule: (name: string) => api.write('DELETE', `/trust/rules/${encodeURIComponent(name)}`),
  rotateAuthority: () => api.write('POST', '/trust/authorities'),
  retireAuthority: (id: string, force: boolean) => api.write('DELETE', `/trust/authorities/${encodeURIComponent(id)}?force=${force}`),
};

/** The decisions that apply to an agent in its current state. */
export function actionsFor(agent: AgentTrust): TrustAction[] {
  if (agent.state === 'rejected' || agent.state === 'revoked') return ['reset'];
  if (agent.state === 'pending') return ['approve', 'reject'];
  if (agent.csr_fingerprint) return ['approve', 'reject', 'revoke'];
  return agent.credential ? ['rotate', 'revoke'] : ['revoke'];
}

// Client for /trust: the policy, the approval queue, agent credentials and client CAs.
import { api } from './api';

export const ORIGINS = { token: 'enrolment token', bootstrap: 'bootstrap certificate', anonymous: 'no credential' };
export type Origin = keyof typeof ORIGINS;
export type TrustAction = 'approve' | 'reject' | 'revoke' | 'reset' | 'rotate';

export interface TrustPolicy {
  trust_on_first_use: boolean;
  require_approval: boolean;
  issue: 'none' | 'certificate' | 'token';
  lifetime_seconds: number;
  bootstrap_ca: string;
}

export interface ApprovalRule {
  name: string;
  origin: Origin;
  selector: string;
}

export interface ClientAuthority {
  id: string;
  current: boolean;
  certificate: string;
  created_at: string;
  agents: number;
}

export interface TrustStatus {
  policy: TrustPolicy;
  rules: ApprovalRule[];
  authorities: ClientAuthority[];
  pending: number;
  registered: number;
  on_old_credential: number;
}

export interface Credential {
  kind: 'certificate' | 'token';
  fingerprint: string;
  expires_at: string;
  /** Whether it is being rotated out. */
  old: boolean;
}

export interface AgentTrust {
  instance_uid: string;
  name: string | null;
  host: string | null;
  address: string | null;
  connected: boolean;
  state: 'pending' | 'approved' | 'rejected' | 'revoked';
  origin: Origin;
  since: string;
  decided_by: string | null;
  csr_fingerprint: string | null;
  credential: Credential | null;
  offered: Credential | null;
}

interface Decision {
  action: TrustAction;
  agents?: string[];
  selector?: string;
  csr_fingerprint?: string | null;
  dry_run?: boolean;
}

export const trust = {
  status: () => api.get<TrustStatus>('/trust'),
  agents: (state: string, cursor: string) =>
    api.get<{ items: AgentTrust[]; next_cursor: string | null }>(`/trust/agents?${new URLSearchParams({ state, limit: '25', ...(cursor && { cursor }) })}`),
  agent: (uid: string) => api.get<AgentTrust>(`/trust/agents/${encodeURIComponent(uid)}`),
  decide: async (decision: Decision) => (await api.write<{ matched: number; changed: number }>('POST', '/trust/decisions', decision)).value,
  setPolicy: (change: Partial<TrustPolicy>) => api.write('PATCH', '/trust/policy', change),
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

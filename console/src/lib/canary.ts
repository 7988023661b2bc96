// Client for the canary stages of a deployment.
import { api } from './api';
import type { Schema } from './openapi';
import { deploymentPath } from './services';
import { count } from './text';

export type CanaryStage = Schema['CanaryStage'];

export const canary = {
  stages: async (id: string): Promise<CanaryStage[]> => (await api.get<Schema['CanaryStageList']>(`${deploymentPath(id)}/canary`)).items,
  approve: (id: string) => api.write('POST', `${deploymentPath(id)}/approve`),
};

export const takesApproval = ({ state, approved_by }: CanaryStage): boolean => approved_by === null && (state === 'awaiting approval' || state === 'too little traffic');

const percent = new Intl.NumberFormat('en', { style: 'percent', maximumSignificantDigits: 2 }).format;

/** "400 requests, 2 errors (0.5%), p95 ≤ 8 ms". */
export function trafficWords({ requests, errors, p95_ms }: Schema['ReleaseTraffic']): string {
  if (requests === 0) return 'no requests';
  return `${count(requests, 'request')}, ${count(errors, 'error')}${errors > 0 ? ` (${percent(errors / requests)})` : ''}, p95\u00a0≤\u00a0${p95_ms}\u00a0ms`;
}

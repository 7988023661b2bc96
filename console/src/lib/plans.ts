// The server's plan for a change. A hosting route has a twin at `<route>/plan`; fleet routes have previews.
import { api } from './api';
import type { Impact } from './assignments';
import type { Plan } from './services';

export interface PlanRequest {
  method: 'GET' | 'POST' | 'PATCH' | 'DELETE';
  path: string;
  body?: object;
}

export const plans = {
  load: async ({ method, path, body }: PlanRequest): Promise<Plan | Impact> =>
    method === 'GET' ? api.get<Impact>(path) : (await api.write<Plan | Impact>(method, path, body)).value,
};

/** The plan of a hosting action. */
export const planOf = (path: string, body?: object): PlanRequest => ({ method: 'POST', path: `${path}/plan`, body });

/** The plan of a deletion. */
export const planOfDelete = (path: string, query = ''): PlanRequest => ({ method: 'DELETE', path: `${path}/plan${query}` });

export const changesServices = (plan: Plan): boolean => plan.services.some(({ change }) => change !== 'unchanged');

export const isDestructive = (plan: Plan | null): boolean => Boolean(plan?.risks?.length || plan?.services.some(({ change }) => change === 'removed'));

/** Why a deployment cannot be confirmed; null if it can. */
export function whyNotDeploy(plan: Plan | null): string | null {
  if (!plan) return 'Waiting for a valid plan.';
  return plan.refusals.length > 0 ? 'The deployment is blocked; see the plan.' : null;
}

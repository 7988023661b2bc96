// Assignments as the API has them: calls, the preview, and the commands that do the same.
import { api, type Assignment, type Strategy, type Tagged, type Version } from './api';
import type { Schema } from './openapi';
import { assignmentHref, configHref } from './router.svelte';
import { shellQuote } from './shell';
import { strategyFlags } from './strategy';

/** What is to be assigned; a plan becomes an assignment when it is sent. */
export type Plan = Schema['NewAssignment'] & { revision: number | null; priority: number; batch_percent: number };

export type CarriedConfig = Schema['CarriedConfig'];
export type PreviewAgent = Schema['PreviewAgent'];
export type Impact = Schema['Impact'];
export type Preview = Schema['Preview'];
export type AssignedAgent = Schema['AssignedAgent'];
export type AgentAssignment = Schema['AgentAssignment'];

/** What agents that would be given the plan's revision are given now, the most frequent first, with the assignments that
 * give it. */
export interface Taken {
  config: string;
  revision: number;
  agents: number;
  assignments: string[];
}

export function takenOver(preview: Preview, known: Pick<Assignment, 'id' | 'config' | 'revision' | 'settled_revision'>[]): Taken[] {
  const found = new Map<string, Taken>();
  for (const { outcome, now } of preview.agents) {
    if (!now || (outcome !== 'gets' && outcome !== 'offline')) continue;
    const key = `${now.config}\n${now.revision}`;
    const givers = known.filter((one) => one.config === now.config && (one.revision === now.revision || one.settled_revision === now.revision));
    const one = found.get(key) ?? { ...now, agents: 0, assignments: givers.map(({ id }) => id) };
    found.set(key, { ...one, agents: one.agents + 1 });
  }
  return [...found.values()].sort((a, b) => b.agents - a.agents);
}

/** Whether the server lists any of these actions for an assignment. */
export const allows = ({ actions }: Assignment, ...wanted: Schema['AssignmentAction'][]): boolean => wanted.some((action) => actions?.includes(action));

/** The page of a rollout, asking to roll this revision out. */
export const rollHref = (id: string, revision: number): string => `${assignmentHref(id)}?roll=${revision}`;

/** Where a revision is rolled out. A second rollout to the same agents would be outranked, so an existing one takes it. */
export function nextRolloutHref(config: string, revision: number, rollouts: Assignment[]): string {
  const [first, ...others] = rollouts.filter(({ state }) => state !== 'clearing');
  if (!first) return `/new-assignment?${new URLSearchParams({ config, revision: String(revision) })}`;
  return others.length === 0 ? rollHref(first.id, revision) : configHref(config);
}

const path = (id: string): string => `/assignments/${encodeURIComponent(id)}`;
const body = ({ config, revision, selector, priority, batch_percent, strategy, configs }: Plan) => ({ config, ...(revision === null ? {} : { revision }), selector, priority, batch_percent, strategy, ...(configs?.length ? { configs } : {}) });

export const assignments = {
  list: (filter: Record<string, string>): Promise<Schema['AssignmentPage']> => api.get(`/assignments?${new URLSearchParams(filter)}`),
  get: (id: string): Promise<Tagged<Assignment>> => api.tagged(path(id)),
  create: (plan: Plan): Promise<Tagged<Assignment>> => api.write('POST', '/assignments', body(plan)),
  preview: async (plan: Plan, assignment: string | null = null): Promise<Preview> =>
    (await api.write<Preview>('POST', '/assignments/preview', { ...body(plan), ...(assignment ? { assignment } : {}) })).value,
  /** Null for an add-on, and for a viewer. */
  checkBuild: async (plan: Plan, assignment: string | null): Promise<Schema['BuildCheck'] | null> =>
    (await api.write<Preview>('POST', '/assignments/preview', { ...body(plan), check_build: true, ...(assignment ? { assignment } : {}) })).value.build_check ?? null,
  previewPin: async (uid: string, config: string, revision: number): Promise<Impact> =>
    (await api.write<Impact>('POST', `/agents/${encodeURIComponent(uid)}/config/preview`, { config, revision })).value,
  agents: (id: string, state: string): Promise<Schema['AssignedPage']> => api.get(`${path(id)}/agents${state ? `?state=${encodeURIComponent(state)}` : ''}`),
  ofAgent: (uid: string): Promise<Schema['AgentAssignmentList']> => api.get(`/agents/${encodeURIComponent(uid)}/assignments`),
  change: (id: string, change: Partial<Pick<Plan, 'selector' | 'priority' | 'batch_percent' | 'strategy'>>, etag: Version): Promise<Tagged<Assignment>> => api.write('PATCH', path(id), change, etag),
  // A rollout that moves changes its version with each batch: what stops it or turns it round must not be refused for that.
  roll: (id: string, revision: number, batchPercent: number, strategy?: Strategy, configs?: CarriedConfig[]): Promise<Tagged<Assignment>> => api.write('POST', `${path(id)}/revision`, { revision, batch_percent: batchPercent, strategy, configs }),
  approve: (id: string): Promise<Tagged<Assignment>> => api.write('POST', `${path(id)}/approve`),
  stop: (id: string, verb: 'pause' | 'abort', reason: string): Promise<Tagged<Assignment>> => api.write('POST', `${path(id)}/${verb}`, reason ? { reason } : {}),
  /** Forgives the faults that were seen, so only those: with another version there may be more. */
  retry: (id: string, retry: Schema['Retry']): Promise<Tagged<Assignment>> => api.write('POST', `${path(id)}/retry`, retry),
  resume: (id: string, etag: string | null): Promise<Tagged<Assignment>> => api.write('POST', `${path(id)}/resume`, {}, etag),
  remove: (id: string, clear: boolean, etag: string | null): Promise<Tagged<void>> => api.write('DELETE', `${path(id)}?clear=${clear}`, undefined, etag),
};

/** The command that rolls a revision out, or goes back to one. */
export function rollCommand(verb: 'set-revision' | 'rollback', id: string, revision: number, batchPercent: number, strategy?: Strategy): string {
  return `muster rollouts ${verb} ${shellQuote(id)} ${revision}${strategy?.stages?.length ? '' : ` --batch-percent ${batchPercent}`}${strategyFlags(strategy)}`;
}

/** The command that rolls a package's version out together with configurations. */
export function upgradeCommand(plan: Plan, version: string): string {
  const configs = plan.configs ?? [];
  const words = [`muster packages rollout ${shellQuote(plan.config.replace(/^package\//, ''))} ${shellQuote(version)}`, selectorFlag(plan.selector)];
  if (plan.priority !== 0) words.push(`--priority=${plan.priority}`);
  words.push(...configs.filter(({ renames }) => !renames?.length).map(({ config }) => `--with ${shellQuote(config)}`));
  if (configs.some(({ renames }) => renames?.length)) words.push('--rename');
  if (!plan.strategy?.stages?.length) words.push(`--batch-percent ${plan.batch_percent}`);
  return words.join(' ') + strategyFlags(plan.strategy);
}

/** The command that changes whom an assignment reaches, and in which steps. */
export function setCommand(id: string, { selector, priority, percent }: { selector: string; priority: number; percent: number }, strategy?: Strategy): string {
  return `muster rollouts set ${shellQuote(id)} ${selectorFlag(selector)} ${priority < 0 ? `--priority=${priority}` : `--priority ${priority}`}${strategy?.stages?.length ? '' : ` --batch ${percent}`}${strategyFlags(strategy)}`;
}

/** Everybody is asked for by name, not by leaving something out. */
export const selectorFlag = (selector: string): string => (selector.trim() === '' ? '--all' : `--selector ${shellQuote(selector.trim())}`);

/** The command that makes the same assignment, or previews it. */
export function planCommand(verb: 'create' | 'preview', plan: Plan): string {
  const words = [`muster rollouts ${verb} ${shellQuote(plan.config || 'NAME')}`, selectorFlag(plan.selector)];
  if (plan.revision !== null) words.push(`--revision ${plan.revision}`);
  if (plan.priority !== 0) words.push(plan.priority < 0 ? `--priority=${plan.priority}` : `--priority ${plan.priority}`);
  if (verb === 'create' && !plan.strategy?.stages?.length) words.push(`--batch-percent ${plan.batch_percent}`);
  return words.join(' ') + (verb === 'create' ? strategyFlags(plan.strategy) : '');
}

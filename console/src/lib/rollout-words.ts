// An assignment and its rollout in words and in parts: the sentence of its page, what is counted, what each action does.
import type { Assignment } from './api';
import { conditionMark, needsAttention } from './conditions';
import { markOf, type Mark } from './states';
import { count, number, oneLine } from './text';
import { ago } from './time';

/** One part of a rollout's bar; the parts add up to the agents that are eligible. */
export interface Part {
  word: 'in sync' | 'applying' | 'failed' | 'offline' | 'waiting';
  /** The kind of mark that the word is drawn with. */
  kind: 'config' | 'outcome';
  amount: number;
}

export function partsOf({ progress }: Assignment): Part[] {
  return [
    { word: 'in sync', kind: 'config', amount: progress.applied },
    { word: 'applying', kind: 'config', amount: progress.applying },
    { word: 'failed', kind: 'config', amount: progress.failed },
    { word: 'offline', kind: 'outcome', amount: progress.offline },
    { word: 'waiting', kind: 'outcome', amount: progress.waiting },
  ];
}

/** "12 of 38 agents applied, 3 applying, 1 failed, 22 waiting." */
export function progressWords({ state, unhealthy = 0, progress: { eligible, applied, applying, failed, offline, waiting } }: Assignment): string {
  if (eligible === 0) return 'No eligible agents.';
  if (state === 'rolled back') return 'The revision was taken back.';
  if (eligible === 1 && applied === 0) return `Its only agent ${failed ? 'failed' : applying ? 'is applying it' : offline ? 'is offline' : 'is waiting'}.`;
  const parts = [
    [unhealthy, `${number(unhealthy)} of them unhealthy`],
    [applying, `${number(applying)} applying`],
    [failed, `${number(failed)} failed`],
    [offline, `${number(offline)} ${offline === 1 ? 'is' : 'are'} offline`],
    [waiting, `${number(waiting)} waiting`],
  ] as const;
  const have = `${number(applied)} of ${count(eligible, 'agent')} applied`;
  return `${[have, ...parts.filter(([amount]) => amount > 0).map(([, words]) => words)].join(', ')}.`;
}

/** Its state as a mark. An ended rollout is plainly done only if its conditions are true. */
export function assignmentMark(one: Assignment): Mark {
  if (one.stage?.phase === 'awaiting approval') return { word: 'awaiting approval', shape: 'diamond', tone: 'warn', means: 'the next stage starts when an operator approves it' };
  const [worst] = one.conditions;
  if (one.state !== 'done' || !worst || worst.health === 'healthy') return markOf('assignment', one.state);
  const mark = conditionMark(worst);
  return { ...mark, word: `done, ${mark.word}` };
}

/** Whether it stopped for a change in the data that a person can accept. */
export const awaitsAcceptance = ({ pause, stage }: Assignment): boolean => pause?.kind === 'telemetry' && (stage?.findings ?? []).some(({ accepted }) => !accepted);

/** "Paused by itself 20 s ago: 1 agent failed." */
export function pauseTitle(one: Assignment, now: number): string {
  const when = ago(one.updated_at, now);
  const told = when === null || when === 'now' ? '' : ` ${when}`;
  if (!one.pause || one.pause.kind === 'operator') return `Paused by an operator${told}.`;
  const failed = Math.max(1, one.progress.failed);
  const why = {
    failed: `${count(failed, 'agent')} failed`, 'health lost': 'an agent became unhealthy', 'no answer': 'an agent did not respond', left: 'the agents in a batch disconnected before any applied it',
    'restart loop': 'an agent keeps restarting', disconnected: 'an agent disconnected', 'no canary': 'no connected agent matches the canary selector',
    telemetry: awaitsAcceptance(one) ? 'the revision changes the data' : 'updated agents stopped delivering telemetry',
  };
  const what = one.state === 'rolling back' ? 'Rolling back' : one.state === 'rolled back' ? 'Rolled back' : 'Paused';
  return `${what} automatically${told}: ${why[one.pause.kind] ?? one.pause.kind}.`;
}

/** "otelcol on edge-08.eu.example.net": agents share names, so the host tells which one it is. */
export function pausedAt(pause: NonNullable<Assignment['pause']>): string {
  const name = pause.agent_name ? oneLine(pause.agent_name, 60) : 'that agent';
  return pause.host ? `${name} on ${oneLine(pause.host, 80)}` : name;
}

/** Whether its stages are other than equal batches. */
export const isStaged = ({ rollout_strategy }: Assignment): boolean => Boolean(rollout_strategy?.stages?.length || rollout_strategy?.canary);

/** "batch 2 of 4"; null when all go at once, or when it is over. */
export function batchPlace(one: Assignment): string | null {
  if (isStaged(one)) return one.stage && (one.state === 'rolling' || one.state === 'paused') ? `stage ${number(one.stage.number)}` : null;
  const { eligible, released } = one.progress;
  const all = Math.ceil(eligible / batchSize(eligible, one.rollout_batch_percent ?? one.batch_percent));
  if (all < 2 || (one.state !== 'rolling' && one.state !== 'paused')) return null;
  return released === 0 ? `batch 0 of ${number(all)}` : `batch ${number(Math.ceil(released / batchSize(eligible, one.rollout_batch_percent ?? one.batch_percent)))} of ${number(all)}`;
}

/** "revision 3", or "version 1.2.0" for a package. */
export function revisionLabel({ revision, version }: Pick<Assignment, 'revision' | 'version'>): string {
  return version ? `version ${version}` : `revision ${revision}`;
}

/** "base revision 3", or "a new value of the secret KEY". */
export function subjectOf(one: Assignment): string {
  return one.staged_secret ? `a new value of the secret ${one.staged_secret}` : `${one.config} ${revisionLabel(one)}`;
}

/** The sentence that opens an assignment's page. */
export function assignmentSentence(one: Assignment): string {
  const what = one.staged_secret ? 'The new value' : subjectOf(one);
  const words = {
    rolling: 'In progress',
    paused: 'Paused',
    done: `${what} is assigned`,
    aborted: 'Aborted',
    clearing: `${one.config} is being cleared`,
    'rolling back': `${what} is being rolled back`,
    'rolled back': `${what} was rolled back`,
  };
  if (one.state === 'rolling back' || one.state === 'rolled back') return `${words[one.state]}.`;
  return `${words[one.state] ?? `${what}: ${one.state}`}. ${progressWords(one)}`;
}

/** "5 rollouts: 1 paused, 1 with problems." */
export function assignmentsSentence(all: Assignment[], total: number): string {
  const having = (is: (one: Assignment) => boolean): number => all.filter(is).length;
  const rolling = having((one) => one.state === 'rolling');
  const paused = having((one) => one.state === 'paused');
  const back = having((one) => one.state === 'rolling back' || one.state === 'rolled back');
  const ill = having((one) => ['rolling', 'done'].includes(one.state) && needsAttention(one));
  const now = [rolling ? `${number(rolling)} rolling` : '', paused ? `${number(paused)} paused` : '', back ? `${number(back)} rolled back` : '', ill ? `${number(ill)} with problems` : ''].filter(Boolean).join(', ');
  return `${count(total, 'rollout')}${now ? `: ${now}` : ', none in progress'}.`;
}

/** The agents that a selector stands for, in words. */
export function selectorWords(selector: string): string {
  return selector.trim() === '' ? 'every agent' : selector;
}

/** How many agents one batch releases: a share of those that are eligible, and at least one. */
export function batchSize(agents: number, percent: number): number {
  return Math.max(1, Math.ceil((agents * percent) / 100));
}

/** "in stages of 1, 9 and 30", from the number of agents in each. */
export function stageWords(sizes: number[]): string {
  if (sizes.length < 2) return 'all at once';
  return sizes.length > 6 ? `in ${number(sizes.length)} stages` : `in stages of ${sizes.slice(0, -1).map(number).join(', ')} and ${number(sizes.at(-1) ?? 0)}`;
}

/** "in 10 batches of 4", "all at once". */
export function batchWords(agents: number, percent: number): string {
  const size = batchSize(agents, percent);
  if (agents <= size) return 'all at once';
  return `in ${count(Math.ceil(agents / size), 'batch', 'batches')} of ${number(size)}`;
}

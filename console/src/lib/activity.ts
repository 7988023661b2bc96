// Audit entries as sentences, and free-text search over them.
import { api } from './api';
import { assignments } from './assignments';
import { ACTIONS, actionSentence, audit, objectWords, type AuditItem } from './audit';
import type { Schema } from './openapi';
import { configHref, deploymentHref } from './router.svelte';
import { scopeWords } from './scopes';
import { bytes, count, plain, shortDigests } from './text';

/** Names for objects that the log knows only by ID, such as "assignment/7". */
export type Names = Record<string, string>;

export interface Sentence {
  /** Empty if the verb needs none. */
  object: string;
  /** What follows the object, with its punctuation. */
  rest: string;
  link?: { name: string; href: string };
}

type Fields = Record<string, unknown>;
const fieldsOf = (value: unknown): Fields => (typeof value === 'object' && value !== null ? (value as Fields) : {});
const OPAQUE = /^[0-9a-f-]{32,}$|^[a-z]{3}_[0-9A-Z]{26}$/;
const pairs = (labels: unknown): string => Object.entries(fieldsOf(labels)).map(([key, value]) => `${key}=${value}`).join(', ');

function objectOf({ object, action }: AuditItem, fields: Fields, names: Names): string {
  const [kind = '', id = ''] = object.split('/');
  if (action.startsWith('session.')) return '';
  if (action === 'config.validate') return 'an agent';
  if (kind === 'agents' && Array.isArray(fields.agents)) return count(fields.agents.length, 'agent');
  if (kind === 'deployment' && fields.project) return `${objectWords(object)} of ${fields.project}`;
  if (kind === 'assignment') return [objectWords(object), fields.config ?? names[object]].filter(Boolean).join(' of ');
  const name = names[object] ?? (kind.endsWith('token') ? fields.label || fields.host_name : fields.names);
  if (name) return `${objectWords(kind)} ${plain(name)}`;
  return OPAQUE.test(id) ? `${/^[aeiou]/.test(kind) ? 'an' : 'a'} ${objectWords(kind)}` : objectWords(object);
}

type Change = Pick<AuditItem, 'action' | 'before' | 'after'>;

/** A longer value, such as a certificate, is only under "Details". */
const LONGEST_VALUE = 100;

function differences(old: Fields, now: Fields): string[] {
  // An entry omits a scope that is not set.
  const keys = new Set([...Object.keys(now), ...('scope' in old ? ['scope'] : [])]);
  return [...keys].flatMap((key) => {
    const [from = '', to = ''] = [old[key], now[key]].map((value) => (key === 'scope' ? scopeWords(value as Schema['Scope']) : plain(value)));
    const name = key.replaceAll('_', ' ');
    if (from === to) return [];
    if (key === 'password' || to.length > LONGEST_VALUE) return [name];
    const hasFrom = (key in old || key === 'scope') && from.length <= LONGEST_VALUE;
    return [hasFrom ? `${name} from ${from} to ${to}` : `${name} to ${to}`];
  });
}

function factList({ action, before, after }: Change): unknown[] {
  const [old, now] = [fieldsOf(before), fieldsOf(after)];
  const revision = now.revision && `revision ${now.revision}`;
  const quoted = now.message && `“${now.message}”`;
  if (action === 'label.change') return 'set' in now ? [pairs(now.set), Array.isArray(now.remove) && now.remove.length > 0 && `removed ${plain(now.remove)}`] : [pairs(now) || 'no labels'];
  if (action === 'assignment.create') return [revision, `for ${now.selector || 'every agent'}`];
  if (action === 'assignment.release') return [revision, typeof now.released === 'number' && `to ${count(now.released, 'agent')}`];
  if (action === 'agent.pin') return [`${now.config} ${revision}`];
  if (action === 'deployment.approve') return [plain(now.stages)];
  if (action.endsWith('.change') || action === 'app-telemetry.set') return differences(old, now);
  if (action.startsWith('assignment.')) return [revision, fieldsOf(now.pause).text ?? now.reason];
  const size = typeof now.size_bytes === 'number' && bytes(now.size_bytes);
  return [revision, now.version && `version ${now.version}`, size, now.platform, now.role && `role ${now.role}`, now.service && `service ${now.service}`, now.hosts && plain(now.hosts), now.cron, quoted, now.reason];
}

/** The facts that matter most about an event; the rest is under "Details". */
export const factsOf = (change: Change): string => factList(change).filter(Boolean).join(', ');

export function sentenceOf(item: AuditItem, names: Names = {}): Sentence {
  const [old, now] = [fieldsOf(item.before), fieldsOf(item.after)];
  const facts = factsOf(item);
  const sentence: Sentence = { object: shortDigests(objectOf(item, { ...old, ...now }, names)), rest: facts ? `: ${shortDigests(facts)}.` : '.' };
  const config = item.action === 'config.revise' ? item.object.slice('config/'.length) : item.action === 'assignment.set-revision' && names[item.object];
  if (config && !config.includes('/') && typeof now.revision === 'number' && typeof old.revision === 'number') {
    sentence.link = { name: 'View diff', href: `${configHref(config, now.revision)}?against=${old.revision}` };
  } else if (typeof now.deployment === 'number') sentence.link = { name: 'View deployment', href: deploymentHref(String(now.deployment)) };
  return sentence;
}

/** Words that join the parts of a sentence. No entry stores them. */
const JOINING = new Set(['a', 'an', 'the', 'of', 'on', 'in', 'for', 'from', 'to', 'or', 'no', 'none', 'every', 'everywhere']);
/** Words that a sentence adds to the facts of an action. */
const FACT_WORDS: Record<string, string> = {
  'assignment.create': 'agent', 'assignment.release': 'agents', 'label.change': 'removed agents', 'user.change': 'configurations', 'config.validate': 'agent',
};
/** The API's limit. */
const MOST_WORDS = 12;

/** The API's `q`. The log stores "project.deploy" where a sentence says "deployed", so a word also names the actions that are worded with it. */
export function searchOf(text: string): string {
  const wordsOf = (action: string): string[] => `${actionSentence(action)} ${FACT_WORDS[action] ?? ''}`.toLowerCase().split(' ');
  const worded = (word: string): string[] => ACTIONS.filter((action) => !action.includes(word) && wordsOf(action).some((said) => (word.length > 2 ? said.startsWith(word) : said === word)));
  const typed = text.replaceAll('(API token)', '').split(/[\s|=]+/).map((word) => word.replace(/^[(“]+|[)”:;,.…]+$/g, '')).filter(Boolean);
  const meant = typed.filter((word) => !JOINING.has(word.toLowerCase()));
  return (meant.length > 0 ? meant : typed).slice(0, MOST_WORDS).map((word) => [word, ...worded(word.toLowerCase())].join('|')).join(' ');
}

/** The API's bound for a local day such as "2027-01-08". `until` is exclusive, so it is the start of the next day. */
export function boundOf(key: 'since' | 'until', day: string): string {
  const at = new Date(`${day}T00:00:00`);
  if (key === 'until') at.setDate(at.getDate() + 1);
  return Number.isNaN(at.getTime()) ? '' : at.toISOString();
}

/** The first or last local day that a bound includes. */
export function dayOf(key: 'since' | 'until', bound = ''): string {
  const at = new Date(Date.parse(bound) - (key === 'until' ? 1 : 0));
  return Number.isNaN(at.getTime()) ? '' : new Date(at.getTime() - at.getTimezoneOffset() * 60_000).toISOString().slice(0, 10);
}

const MOST_AGENTS = 20;

async function agentNames(items: AuditItem[]): Promise<Names> {
  const uids = [...new Set(items.map(({ object }) => object).filter((object) => object.startsWith('agent/')))].slice(0, MOST_AGENTS).map((object) => object.slice('agent/'.length));
  const found = await Promise.all(uids.map((q) => api.agents(String(new URLSearchParams({ q, limit: '1', replaced: 'true' }))).then((page) => page.items, () => [])));
  return Object.fromEntries(found.flat().map(({ instance_uid, name, host }) => [`agent/${instance_uid}`, [name, host].filter(Boolean).join(' on ')]));
}

/** A page of events, with the names of their objects. */
export async function readActivity(filter: Record<string, string>) {
  const [known, { items, total, next_cursor }] = await Promise.all([assignments.list({ limit: '500' }).then((page) => page.items, () => []), audit.list(filter)]);
  const names: Names = { ...Object.fromEntries(known.map(({ id, config }) => [`assignment/${id}`, config])), ...(await agentNames(items)) };
  return { items, names, total, cursor: next_cursor };
}

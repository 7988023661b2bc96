// Audit entries as sentences, and free-text search over them. The API filters only by exact fields, so search reads pages of entries.
import { api } from './api';
import { assignments } from './assignments';
import { actionWords, audit, objectWords, type AuditItem } from './audit';
import { configHref, deploymentHref } from './router.svelte';
import { bytes, count, plain } from './text';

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

function factList({ action, before, after }: Change): unknown[] {
  const [old, now] = [fieldsOf(before), fieldsOf(after)];
  const revision = now.revision && `revision ${now.revision}`;
  const quoted = now.message && `“${now.message}”`;
  if (action === 'label.change') return 'set' in now ? [pairs(now.set), Array.isArray(now.remove) && now.remove.length > 0 && `removed ${plain(now.remove)}`] : [pairs(now) || 'no labels'];
  if (action === 'assignment.create') return [revision, `for ${now.selector || 'every agent'}`];
  if (action === 'assignment.release') return [revision, typeof now.released === 'number' && `to ${count(now.released, 'agent')}`];
  if (action === 'agent.pin') return [`${now.config} ${revision}`];
  if (action.endsWith('.change')) {
    return Object.keys(now).filter((key) => plain(old[key]) !== plain(now[key])).map((key) => `${key.replaceAll('_', ' ')}${typeof now[key] === 'object' || plain(now[key]).length > 60 ? '' : ` ${key in old ? `from ${plain(old[key])} ` : ''}to ${plain(now[key])}`}`);
  }
  if (action.startsWith('assignment.')) return [revision, fieldsOf(now.pause).text ?? now.reason];
  const size = typeof now.size_bytes === 'number' && bytes(now.size_bytes);
  return [revision, now.version && `version ${now.version}`, size, now.platform, now.role && `role ${now.role}`, now.service && `service ${now.service}`, now.hosts && plain(now.hosts), now.cron, quoted, now.reason];
}

/** The facts that matter most about an event; the rest is under "Details". */
export const factsOf = (change: Change): string => factList(change).filter(Boolean).join(', ');

export function sentenceOf(item: AuditItem, names: Names = {}): Sentence {
  const [old, now] = [fieldsOf(item.before), fieldsOf(item.after)];
  const facts = factsOf(item);
  const sentence: Sentence = { object: objectOf(item, { ...old, ...now }, names), rest: facts ? `: ${facts}.` : '.' };
  const config = item.action === 'config.revise' ? item.object.slice('config/'.length) : item.action === 'assignment.set-revision' && names[item.object];
  if (config && !config.includes('/') && typeof now.revision === 'number' && typeof old.revision === 'number') {
    sentence.link = { name: 'View diff', href: `${configHref(config, now.revision)}?against=${old.revision}` };
  } else if (typeof now.deployment === 'number') sentence.link = { name: 'View deployment', href: deploymentHref(String(now.deployment)) };
  return sentence;
}

function isMatch(item: AuditItem, words: string[], names: Names): boolean {
  const { object, rest } = sentenceOf(item, names);
  const text = [item.actor.name, actionWords(item.action), object, rest, item.action, item.object, plain(item.before), plain(item.after)].join(' ').toLowerCase();
  return words.every((word) => text.includes(word));
}

const MOST_AGENTS = 20;
const PAGE = 500;
/** One search reads at most this many pages; its cursor continues from there. */
const MOST_PAGES = 10;
const ENOUGH = 100;

async function agentNames(items: AuditItem[]): Promise<Names> {
  const uids = [...new Set(items.map(({ object }) => object).filter((object) => object.startsWith('agent/')))].slice(0, MOST_AGENTS).map((object) => object.slice('agent/'.length));
  const found = await Promise.all(uids.map((q) => api.agents(String(new URLSearchParams({ q, limit: '1', replaced: 'true' }))).then((page) => page.items, () => [])));
  return Object.fromEntries(found.flat().map(({ instance_uid, name, host }) => [`agent/${instance_uid}`, [name, host].filter(Boolean).join(' on ')]));
}

/** A page of events. With `text`, `total` counts the matches among the `searched` entries. */
export async function readActivity(filter: Record<string, string>, text: string) {
  const known = await assignments.list({ limit: '500' }).then((page) => page.items, () => []);
  const names: Names = Object.fromEntries(known.map(({ id, config }) => [`assignment/${id}`, config]));
  const words = text.toLowerCase().split(/\s+/).filter(Boolean);
  const items: AuditItem[] = [];
  let [cursor, total, searched] = [filter.cursor ?? '', 0, 0];
  do {
    const page = await audit.list({ ...filter, cursor, limit: words.length > 0 ? String(PAGE) : '' });
    Object.assign(names, await agentNames(page.items.filter(({ object }) => !names[object])));
    items.push(...page.items.filter((item) => isMatch(item, words, names)));
    [cursor, total, searched] = [page.next_cursor ?? '', words.length > 0 ? items.length : page.total, searched + page.items.length];
  } while (words.length > 0 && cursor && items.length < ENOUGH && searched < PAGE * MOST_PAGES);
  return { items, names, total, searched, cursor };
}

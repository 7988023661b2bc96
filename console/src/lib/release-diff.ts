// What a deployment changed in one service, as the lines of a diff.
import { changeWords } from './service-words';
import type { DeployedService, Deployment, Release } from './services';

export interface DiffLine {
  sign: '+' | '−' | '~';
  text: string;
}

function linesOf(change: string): DiffLine[] {
  const [, what, verb] = /^(.+) (added|removed)$/.exec(change) ?? [];
  if (what) return [{ sign: verb === 'added' ? '+' : '−', text: what }];
  const [, field, from, to] = /^(image|replicas) (\S+) → (\S+)$/.exec(change) ?? [];
  return field ? [{ sign: '−', text: `${field} ${from}` }, { sign: '+', text: `${field} ${to}` }] : [{ sign: '~', text: change }];
}

/** `releases` are the service's; a removed service has none. */
export function diffOf({ created_at }: Pick<Deployment, 'created_at'>, { from, to, changes }: DeployedService, releases: Release[]): DiffLine[] {
  if (to === null) return [{ sign: '−', text: 'the service and its replicas' }];
  if (to === from) return [];
  // After a failure, the server compares the two releases itself.
  if (changes?.length) return changes.map(changeWords).flatMap(linesOf);
  const [old, next] = [from, to].map((wanted) => releases.find(({ number }) => number === wanted));
  if (!next) return [{ sign: '~', text: `release ${to} is no longer listed` }];
  if (from === null) return [`image ${next.image} added`, `replicas ${next.replicas} added`].map(changeWords).flatMap(linesOf);
  // A release lists its changes from the release that it first replaced, which says nothing about a later return to it.
  if (to > from && Date.parse(next.created_at) >= Date.parse(created_at)) return next.changes.map(changeWords).flatMap(linesOf);
  const known = old ? (['image', 'replicas'] as const).filter((field) => old[field] !== next[field]).map((field) => `${field} ${old[field]} → ${next[field]}`) : [];
  return [...known, `all settings return to those of release ${to}`].map(changeWords).flatMap(linesOf);
}

// Audit entries as sentences, and search by their words.
import { expect, test } from 'vitest';
import { boundOf, dayOf, searchOf, sentenceOf } from './activity';
import type { AuditItem } from './audit';

const item = (action: string, object: string, after: unknown, before: unknown = null): AuditItem => ({ id: object, at: '', actor: { kind: 'user', name: 'olga' }, address: '', action, object, before, after });

test('a sentence has the facts that matter, and no hash or empty value', () => {
  const said = (one: AuditItem) => `${sentenceOf(one).object}${sentenceOf(one).rest}`;
  expect([
    item('project.deploy', 'project/shop', { deployment: 7, message: '' }),
    item('agent-binary.upload', `agent-binary/${'2f'.repeat(32)}`, null),
    item('api-token.create', 'api-token/2', { label: 'ci', role: 'operator' }),
    item('host.change', 'host/eu-1', { mode: 'normal', name: 'eu-1' }, { mode: 'cordoned', name: 'eu-1' }),
  ].map(said)).toEqual(['project shop.', 'an agent binary.', 'API token ci: role operator.', 'host eu-1: mode from cordoned to normal.']);
});

test('a word of a sentence also searches for its actions', () => {
  expect(['', ' shop  Deployed', 'signed', 'x|y'].map(searchOf)).toEqual(['', 'shop Deployed|project.deploy', 'signed|session.begin|session.end|package.sign', 'x y']);
});

test('a change says its values, also those of a scope that is set or removed', () => {
  const [open, scoped] = [{ role: 'operator' }, { role: 'operator', scope: { projects: ['shop', 'pay*'] } }];
  expect(sentenceOf(item('user.change', 'user/pat', scoped, open)).rest).toBe(': scope from everywhere to projects shop or pay*.');
  expect(sentenceOf(item('user.change', 'user/pat', open, scoped)).rest).toBe(': scope from projects shop or pay* to everywhere.');
  expect(sentenceOf(item('user.change', 'user/pat', { ...open, password: 'changed' }, open)).rest).toBe(': password.');
  expect(sentenceOf(item('host.change', 'host/a', { labels: { zone: 'b' } }, { labels: {} })).rest).toBe(': labels from none to zone: b.');
});

test('a pasted sentence finds its entry', () => {
  const stored = 'olga user.change user/pat {"role":"operator","scope":{"projects":["shop"],"configs":["web"]}}';
  const terms = searchOf('olga changed user pat: scope from everywhere to projects shop; configurations web.').split(' ').map((term) => term.split('|'));
  expect(terms.filter(([word = '', ...actions]) => !stored.includes(word) && !actions.includes('user.change'))).toEqual([]);
  expect(terms).toHaveLength(9);
});

test('from a day until the same day is that day', () => {
  const [since, until] = [boundOf('since', '2027-01-08'), boundOf('until', '2027-01-08')];
  expect([since, until]).toEqual([new Date(2027, 0, 8).toISOString(), new Date(2027, 0, 9).toISOString()]);
  expect([dayOf('since', since), dayOf('until', until), boundOf('until', ''), dayOf('until')]).toEqual(['2027-01-08', '2027-01-08', '', '']);
});

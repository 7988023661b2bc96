// Audit entries as sentences, and search by their words.
import { expect, test } from 'vitest';
import { searchOf, sentenceOf } from './activity';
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

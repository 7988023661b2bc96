// Audit entries as sentences, and search across pages.
import { afterEach, expect, test, vi } from 'vitest';
import { readActivity, sentenceOf } from './activity';
import { audit, type AuditItem } from './audit';

afterEach(() => vi.restoreAllMocks());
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

test('a search that stops early says how far it read, and can continue', async () => {
  const page = Array.from({ length: 500 }, (_, at) => item('project.deploy', at === 0 ? 'project/shop' : 'project/blog', null));
  vi.spyOn(audit, 'list').mockResolvedValue({ items: page, total: 9000, next_cursor: 'more' });
  expect(await readActivity({}, 'SHOP deployed')).toMatchObject({ total: 10, searched: 5000, cursor: 'more' });
});

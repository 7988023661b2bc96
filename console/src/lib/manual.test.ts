// The built-in manual: every link of the console leads to a section, and a search finds the right one.
import pages, { type ManualNode } from 'virtual:manual';
import sections from 'virtual:manual/sections';
import { expect, test } from 'vitest';
import { searchManual } from './manual';
import { PAGE_TOPICS, RULE_TOPICS, STATUS_TOPICS, topicOf } from './manual-topics';
import { SECTIONS } from './navigation';
import { routeOf } from './router.svelte';

const known = new Set([...Object.keys(pages), ...sections.map(({ to }) => to)]);
const missing = (targets: string[]): string[] => targets.filter((to) => !known.has(to));
const hrefs = (nodes: ManualNode[]): string[] => nodes.flatMap((node) => (typeof node === 'string' ? [] : [node[2]?.href ?? '', ...hrefs(node[1])]));

test('pages, failures and conditions link to sections that exist', () => {
  const sources = Object.values(import.meta.glob<string>('../**/*.svelte', { query: '?raw', import: 'default', eager: true }));
  const literal = sources.flatMap((source) => [...source.matchAll(/(?<=<ManualLink[^>]* to="|["'`]\/manual\/)[\w/#-]+/g)].map(([to]) => to));
  expect(literal).toContain('README');
  expect(missing([...literal, ...[PAGE_TOPICS, RULE_TOPICS, STATUS_TOPICS].flatMap((topics) => Object.values(topics) as string[])])).toEqual([]);
});

test('every page in the navigation has a section', () => {
  const all = SECTIONS.flatMap(({ tabs, details }) => [...Object.keys(tabs).map((href) => routeOf(href).page), ...details]);
  expect(all.filter((page) => page !== 'manual' && !PAGE_TOPICS[page])).toEqual([]);
});

test("the manual's own links resolve, and its contents list every page of the guide", async () => {
  const linksOf = async (name: string) => hrefs((await pages[name]!()).default).filter((href) => href.startsWith('/manual/')).map((href) => href.slice('/manual/'.length));
  expect(missing((await Promise.all(Object.keys(pages).map(linksOf))).flat())).toEqual([]);
  expect(await linksOf('README')).toEqual(expect.arrayContaining(Object.keys(pages).filter((name) => name.startsWith('guide/'))));
});

test.each([
  ['?page=/settings/webhooks', 'guide/alerts#webhooks'], ['?page=/alerts/history', 'guide/alerts'], ['?page=/domains&status=403', 'guide/access#roles'],
  ['?page=/domains&status=409', 'guide/domains'], ['?page=/&rule=change_held', 'guide/safe-change#holds'], ['?rule=constructor', 'README'], ['', 'README'],
])('"%s" asks for %s', (search, topic) => expect(topicOf(search)).toBe(topic));

test.each([
  ['How do I drain a host?', 'guide/failover#drain-a-host'], ['Okta', 'reference/sign-in#okta'], ['duplicate_host clone', 'reference/host-networking#cloned-hosts'], ['volume backups', 'guide/backups#volume-backups'],
])('a search for "%s" finds %s first', async (text, to) => expect((await searchManual(text))[0]?.href).toBe(`/manual/${to}`));

test('a search without a match, or without words, finds nothing', async () => {
  expect([await searchManual('backup xyzzy'), await searchManual('(*')]).toEqual([[], []]);
});

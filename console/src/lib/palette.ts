// What the command palette finds. Agents and configurations are searched on the server; the other lists are short.
import { api } from './api';
import { configs } from './configs';
import { hosts } from './hosts';
import { isOutOfScope, SECTIONS } from './navigation';
import { agentHref, configHref, hostHref, projectHref, serviceHref } from './router.svelte';
import { services } from './services';

export interface Hit {
  kind: string;
  name: string;
  href: string;
  detail?: string;
}

const EACH = 6;
const ACTIONS = {
  '/connect': 'Connect a Collector', '/new-config': 'New configuration', '/new-assignment': 'New assignment', '/deploy': 'Deploy a Compose file', '/hosts/add': 'Add host',
  '/settings/account': 'Change password',
};
const FIXED: Hit[] = [
  ...Object.entries(ACTIONS).map(([href, name]) => ({ kind: 'Action', name, href })),
  ...SECTIONS.flatMap(({ label, tabs }) => Object.entries(tabs).map(([href, name]) => ({ kind: 'Page', name, href, detail: name === label ? '' : label }))),
];

function matching(hits: Hit[], text: string): Hit[] {
  const words = text.toLowerCase().split(/\s+/);
  return hits.filter(({ name, detail = '' }) => words.every((word) => `${name} ${detail}`.toLowerCase().includes(word))).slice(0, EACH);
}

/** `complete` is false if a list could not be loaded. */
export async function find(text: string): Promise<{ hits: Hit[]; complete: boolean }> {
  const lists = text === '' ? [] : await Promise.allSettled<Hit[]>([
    hosts.list().then(({ items }) => matching(items.map((host) => ({ kind: 'Host', name: host.name, href: hostHref(host), detail: host.state })), text)),
    services.projects().then((all) => matching(all.flatMap((project) => [
      { kind: 'Project', name: project.name, href: projectHref(project.name) },
      ...project.services.map(({ name, state }) => ({ kind: 'Service', name: `${project.name}/${name}`, href: serviceHref(project.name, name), detail: state })),
    ]), text)),
    configs.list(text, '').then(({ items }) => items.slice(0, EACH).map(({ name }) => ({ kind: 'Configuration', name, href: configHref(name) }))),
    api.agents(String(new URLSearchParams({ q: text, limit: String(EACH) })))
      .then(({ items }) => items.map(({ instance_uid, name, host }) => ({ kind: 'Agent', name: name ?? instance_uid, href: agentHref(instance_uid), detail: host ?? '' }))),
  ]);
  const found = lists.flatMap((list) => (list.status === 'fulfilled' ? list.value : []));
  return { hits: [...matching(FIXED.filter(({ href }) => !isOutOfScope(href)), text), ...found], complete: lists.every(({ status }) => status === 'fulfilled') };
}

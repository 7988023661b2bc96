// What the command palette finds. Agents and configurations are searched on the server; the other lists are short.
import { access } from './access';
import { api } from './api';
import { configs } from './configs';
import { hosts } from './hosts';
import { ingress, routeName } from './ingress';
import { searchManual } from './manual';
import { isOutOfScope, SECTIONS } from './navigation';
import { packages } from './packages';
import { agentHref, configHref, hostHref, projectHref, serviceHref } from './router.svelte';
import { services } from './services';
import { session } from './session.svelte';
import { sources } from './sources';
import { volumes } from './volumes';

export interface Hit {
  kind: string;
  name: string;
  href: string;
  detail?: string;
  /** Other words that find it. */
  keywords?: string;
}

const EACH = 6;
/** Name, address and keywords. */
const ACTIONS: [string, string, string][] = [
  ['Connect a Collector', '/connect', 'add install agent supervisor'],
  ['New configuration', '/new-config', 'add create config backend exporter'],
  ['New rollout', '/new-assignment', 'add create start assignment roll out'],
  ['Find who sends the most telemetry', '/usage', 'volume cost noisy silent flooding sources reduce savings'],
  ['New project', '/new-project', 'add create deploy app database postgresql mariadb mongodb valkey repository dockerfile image'],
  ['Deploy a Compose file', '/deploy', 'add create app service'],
  ['Add host', '/hosts/add', 'new join machine server node'],
  ['Add domain', '/domains', 'new create https tls certificate dns'],
  ['Back up or restore a volume', '/backups', 'volumes backups schedule continuous database snapshot'],
  ['Add a bucket', '/backups', 'new s3 off-site offsite target'],
  ['Download the recovery file', '/backups', 'save export key disaster'],
  ['Restore from the trash', '/backups', 'undelete deleted'],
  ['Add Git source', '/sources', 'new create repository github gitlab'],
  ['Add secret', '/secrets', 'new create api key'],
  ['Upload a package', '/packages', 'add new'],
  ['Upgrade Collectors', '/packages?upgrade', 'update version agents'],
  ['Approve agents', '/certificates', 'approval pending revoke'],
  ['Add alert channel', '/alerts/channels', 'new create notification slack email teams discord ntfy pagerduty'],
  ['Silence an alert', '/alerts', 'add mute'],
  ['Invite user', '/settings', 'new create add users roles scopes teammate'],
  ['Create a token', '/settings/tokens', 'add new api enrolment enrollment ci'],
  ['Set up single sign-on', '/settings/sign-in', 'sso oidc login'],
  ['Add registry credentials', '/settings/registries', 'new docker login private'],
  ['Add webhook', '/settings/webhooks', 'new create'],
  ['Read the audit log', '/activity', 'history who'],
  ['Change password', '/settings/account', 'two-factor 2fa totp'],
  ['Open the manual', '/manual/README', 'help docs documentation guide'],
];
const FIXED: Hit[] = [
  ...ACTIONS.map(([name, href, keywords]) => ({ kind: 'Action', name, href, keywords })),
  ...SECTIONS.flatMap(({ label, tabs }) => Object.entries(tabs).map(([href, name]) => ({ kind: 'Page', name, href, detail: name === label ? '' : label }))),
];

function matching(hits: Hit[], text: string): Hit[] {
  const words = text.toLowerCase().split(/\s+/);
  const has = (all: string): boolean => words.every((word) => all.toLowerCase().includes(word));
  const named = hits.filter(({ name, detail = '' }) => has(`${name} ${detail}`));
  return [...new Set([...named, ...hits.filter(({ name, keywords = '' }) => has(`${name} ${keywords}`))])].slice(0, EACH);
}

/** Objects that have no page of their own lead to their list. Lists that the server would refuse the user are left out. */
function listed(): Promise<Hit[]>[] {
  const within = (path: string, project: string): string => `${path}?${new URLSearchParams({ project })}`;
  return [
    ingress.domains().then((all) => all.map((domain) => ({ kind: 'Domain', name: routeName(domain), href: within('/domains', domain.project) }))),
    volumes.list().then(({ items }) => items.map(({ project, name }) => ({ kind: 'Volume', name: `${project}/${name}`, href: within('/backups', project) }))),
    ...(session.scope ? [] : [
      packages.list().then(({ items }) => items.map(({ name }) => ({ kind: 'Package', name, href: configHref(`package/${name}`) }))),
      sources.list().then((all) => all.map(({ name }) => ({ kind: 'Git source', name, href: '/sources' }))),
    ]),
    ...(session.whyNot('admin') ? [] : [access.users().then(({ items }) => items.map(({ name }) => ({ kind: 'User', name, href: '/settings' })))]),
  ];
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
    ...listed().map(async (list) => matching(await list, text)),
    searchManual(text).then((found) => found.slice(0, EACH).map(({ href, title, page }) => ({ kind: 'Manual', name: title, href, detail: page === title ? '' : page }))),
  ]);
  const found = lists.flatMap((list) => (list.status === 'fulfilled' ? list.value : []));
  return { hits: [...matching(FIXED.filter(({ href }) => !isOutOfScope(href)), text), ...found], complete: lists.every(({ status }) => status === 'fulfilled') };
}

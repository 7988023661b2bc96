// The sidebar's sections and the tabs of each. The command palette lists the same pages.
import { Bell, Boxes, ChartLine, DatabaseBackup, FileCode, History, LayoutDashboard, Package, RadioTower, Rocket, Server, Settings, type IconNode } from 'lucide';
import { showsPreviews } from './preview-tabs.svelte';
import { projectHref, routeOf, type Route } from './router.svelte';
import { session } from './session.svelte';

export interface Tab {
  href: string;
  name: string;
  here?: boolean;
}

export interface NavSection {
  label: string;
  icon: IconNode;
  group: string;
  /** Tab names by address. The sidebar opens the first. */
  tabs: Record<string, string>;
  /** Its pages that have no tab. */
  details: Route['page'][];
}

const SERVICE_LISTS = { '/deployments': 'Deployments', '/domains': 'Domains', '/jobs': 'Jobs', '/builds': 'Builds', '/images': 'Images' };
const PROJECT_LISTS = { ...SERVICE_LISTS, '/backups': 'Backups' };

export const SECTIONS: NavSection[] = [
  { label: 'Overview', icon: LayoutDashboard, group: '', tabs: { '/': 'Overview' }, details: [] },
  { label: 'Alerts', icon: Bell, group: '', tabs: { '/alerts': 'Active', '/alerts/holds': 'Holds', '/alerts/history': 'History', '/alerts/rules': 'Rules', '/alerts/channels': 'Channels' }, details: [] },
  { label: 'Agents', icon: RadioTower, group: 'Fleet', tabs: { '/agents': 'All agents', '/connect': 'Connect', '/certificates': 'Certificates' }, details: ['agent'] },
  {
    label: 'Configurations', icon: FileCode, group: 'Fleet', tabs: { '/configs': 'All configurations', '/secrets': 'Secrets', '/connections': 'Connection settings' },
    details: ['config', 'edit', 'revision', 'new-config', 'connection'],
  },
  { label: 'Rollouts', icon: Rocket, group: 'Fleet', tabs: { '/assignments': 'Rollouts' }, details: ['assignment', 'new-assignment'] },
  { label: 'Usage', icon: ChartLine, group: 'Fleet', tabs: { '/usage': 'Usage' }, details: [] },
  { label: 'Packages', icon: Package, group: 'Fleet', tabs: { '/packages': 'Packages' }, details: ['package'] },
  { label: 'Projects', icon: Boxes, group: 'Apps', tabs: { '/services': 'All projects', ...SERVICE_LISTS, '/sources': 'Git sources' }, details: ['service', 'project', 'previews', 'new-project', 'deploy', 'deployment', 'logs', 'terminal', 'task'] },
  { label: 'Hosts', icon: Server, group: 'Apps', tabs: { '/hosts': 'All hosts', '/mesh': 'Mesh', '/upgrades': 'Upgrades' }, details: ['host', 'add-host'] },
  { label: 'Backups', icon: DatabaseBackup, group: 'Apps', tabs: { '/backups': 'Backups' }, details: [] },
  { label: 'Activity', icon: History, group: 'Administration', tabs: { '/activity': 'Activity' }, details: [] },
  {
    label: 'Settings', icon: Settings, group: 'Administration', details: [],
    tabs: { '/settings': 'Users', '/settings/sign-in': 'Sign-in', '/settings/tokens': 'Tokens', '/settings/registries': 'Registries', '/settings/telemetry': 'App telemetry', '/settings/webhooks': 'Webhooks', '/settings/server': 'Server', '/settings/account': 'Account' },
  },
];

/** Pages about the whole installation, whose API refuses a user with a scope. */
const UNSCOPED = /^\/(packages|connections|mesh|upgrades|sources|projects\/[^/]+\/previews|hosts\/add$|alerts\/channels|settings($|\/(?!tokens|account)))/;
/** The pages that are empty for a scope without anything of this kind. A single object's page asks the server. */
const PAGES_OF = {
  projects: /^\/(services|deployments|domains|jobs|builds|images|backups|logs|new-project|deploy)$/,
  hosts: /^\/hosts$/,
  agents: /^\/(agents|connect|certificates|assignments|rollouts|new-assignment|usage)$/,
  configs: /^\/(configs|new-config|secrets|new-assignment)$/,
};

export function isOutOfScope(href: string): boolean {
  const { scope } = session;
  const path = href.replace(/\/?([?#].*)?$/, '');
  if (scope === null) return false;
  return UNSCOPED.test(path) || Object.entries(PAGES_OF).some(([kind, pages]) => pages.test(path) && !scope[kind as keyof typeof PAGES_OF]?.length);
}

/** The addresses and names of the tabs that the user can open. */
export const openTabs = (tabs: Record<string, string> = {}): [string, string][] =>
  Object.entries(tabs).filter(([href]) => (session.lacksSecondFactor ? href === '/settings/account' : !isOutOfScope(href)));

export function sectionOf(page: Route['page']): NavSection | undefined {
  return SECTIONS.find(({ tabs, details }) => details.includes(page) || Object.keys(tabs).some((href) => routeOf(href).page === page));
}

/** The tabs above a page: those of its project if it is limited to one, else those of its section. */
export function tabsOf(path: string, search: string): { label: string; parts: Tab[] } | null {
  const route = routeOf(path);
  const query = new URLSearchParams(search);
  const scoped = path in PROJECT_LISTS || (route.page === 'logs' && !query.get('service'));
  const project = route.page === 'project' || route.page === 'previews' ? route.project : scoped && query.get('project');
  if (project) {
    const lists = Object.entries({ '/logs': 'Logs', ...PROJECT_LISTS }).map(([href, name]) => ({ href: `${href}?${new URLSearchParams({ project })}`, name, here: href === path }));
    const isPreviews = route.page === 'previews';
    if (isPreviews || showsPreviews(project)) lists.push({ href: `${projectHref(project)}/previews`, name: 'Previews', here: isPreviews });
    return { label: 'Project pages', parts: [{ href: projectHref(project), name: `Project ${project}`, here: route.page === 'project' }, ...lists] };
  }
  const section = SECTIONS.find(({ tabs }) => path in tabs);
  const parts = openTabs(section?.tabs).map(([href, name]) => ({ href, name, here: href === path }));
  return parts.length > 1 ? { label: 'Section pages', parts } : null;
}

// The nodes and edges of a project's map.
import { concernMark, qualified } from './conditions';
import type { FlowEdge, FlowNode } from './graph-layout';
import { problemsOf } from './host-words';
import type { Host } from './hosts';
import { routeName, type Domain } from './ingress';
import { hostHref, serviceHref } from './router.svelte';
import { hostsOf } from './service-words';
import type { Project } from './services';
import { markOf, type Mark, type MarkKind } from './states';
import { count } from './text';

export interface Place extends FlowNode {
  kind: 'domain' | 'service' | 'volume' | 'host';
  name: string;
  /** None for a host outside the user's scope. */
  href?: string;
  state?: { kind: MarkKind; word: string; as?: Mark | null };
  detail?: string;
}

export function mapOf({ name: project, services, volumes }: Project, domains: Domain[], hosts: Host[]): { nodes: Place[]; edges: FlowEdge[] } {
  const nodes = new Map<string, Place>();
  const edges: FlowEdge[] = [];
  function add(place: Omit<Place, keyof FlowNode>, key = `${place.kind} ${place.name}`): string {
    const tone = place.state && (place.state.as ?? markOf(place.state.kind, place.state.word)).tone;
    if (!nodes.has(key)) nodes.set(key, { ...place, key, width: 200, height: place.detail ? 72 : 54, tone: tone === 'bad' || tone === 'warn' ? tone : undefined });
    return key;
  }
  function addHost(name: string): string {
    const host = hosts.find((one) => one.name === name);
    const detail = host?.state === 'online' && host.problems.length > 0 ? count(problemsOf(host).length, 'problem') : undefined;
    return add({ kind: 'host', name, href: host && hostHref(host), state: host && { kind: 'host', word: host.state, as: qualified(markOf('host', host.state), host.conditions) }, detail });
  }
  for (const service of services) {
    const { name, state, ready, wanted } = service;
    const from = add({ kind: 'service', name, href: serviceHref(project, name), state: { kind: 'service', word: state, as: qualified(markOf('service', state), service.conditions) }, detail: `${ready} of ${wanted} ready` });
    for (const domain of domains.filter((one) => one.project === project && one.service === name)) {
      const concern = concernMark(domain);
      const state = domain.https || concern ? ({ kind: 'certificate', word: domain.certificate_state, as: concern } as const) : undefined;
      edges.push({ from: add({ kind: 'domain', name: routeName(domain), href: `/domains?project=${project}`, state }), to: from });
    }
    for (const host of hostsOf(service)) {
      const to = addHost(host.name);
      const mounted = volumes.filter((volume) => volume.host === host.name && service.volumes.includes(volume.name));
      if (mounted.length === 0) edges.push({ from, to, span: volumes.length > 0 ? 2 : 1 });
      for (const volume of mounted) edges.push({ from, to: `volume ${volume.name} ${volume.host}` });
    }
  }
  for (const { name, host, used } of volumes) {
    const from = add({ kind: 'volume', name, href: `/backups?project=${project}`, detail: used ? undefined : 'unused' }, `volume ${name} ${host}`);
    edges.push({ from, to: addHost(host) });
  }
  return { nodes: [...nodes.values()], edges };
}

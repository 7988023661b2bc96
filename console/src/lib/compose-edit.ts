// Changes that the console makes to Compose files. Import this on demand, because it needs the YAML parser.
import { isMap, isSeq, parseDocument } from 'yaml';

const STYLE = { lineWidth: 0, flowCollectionPadding: false };

/** Whether an entry of `ports` publishes this TCP port beyond loopback. */
function publishes(entry: unknown, port: number): boolean {
  const isLoopback = (address: unknown): boolean => /^(127\.|\[?::1\b)/.test(String(address));
  if (typeof entry !== 'object' || entry === null) return new RegExp(`(^|:)${port}(/tcp)?$`).test(String(entry)) && !isLoopback(entry);
  const { target, protocol = 'tcp', host_ip: address } = entry as Record<string, unknown>;
  return Number(target) === port && protocol === 'tcp' && !isLoopback(address);
}

/** Moves a container port from `ports` to `expose`. What is shared through an anchor stays, and is not counted in `removed`. */
export function unpublish(text: string, service: string, port: number): { text: string; removed: number } {
  // With every scalar read as text, numbers such as 022 keep their spelling.
  const document = parseDocument(text, { merge: true, schema: 'failsafe' });
  const node = document.getIn(['services', service]);
  const unchanged = { text, removed: 0 };
  if (document.errors.length > 0 || !isMap(node) || node.anchor) return unchanged;
  const ports = node.get('ports');
  if (!isSeq(ports) || ports.anchor) return unchanged;
  const { ports: entries, expose } = node.toJS(document) as { ports: unknown[]; expose?: unknown[] };
  ports.items = ports.items.filter((_, at) => !publishes(entries[at], port));
  const removed = entries.length - ports.items.length;
  if (removed === 0) return unchanged;
  // An empty list stays, because without it the service could inherit other ports.
  if (!expose?.map(String).includes(String(port))) node.set('expose', document.createNode([...(expose ?? []), String(port)], { flow: true }));
  return { text: document.toString(STYLE), removed };
}

/** Passes variables to a service of a generated file. Those that the file sets keep their value. */
export function passVariables(text: string, service: string, names: string[]): string {
  const document = parseDocument(text);
  for (const name of names) {
    const path = ['services', service, 'environment', name];
    if (!document.hasIn(path)) document.setIn(path, `\${${name}:-}`);
  }
  return document.toString(STYLE);
}

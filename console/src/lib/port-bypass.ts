// Only the ingress enforces a domain's password, so a published port is a way around it. This finds such ports, and how to close them.
import { publicPorts } from './apps';
import type { Domain } from './ingress';
import { services, type Wish } from './services';
import { session } from './session.svelte';
import { sources, type Source } from './sources';

/** The file that the server writes anew for each deployment of a bare Dockerfile. */
const GENERATED_FILE = 'compose.generated.yaml';

/** Where a domain leads. Without a port, the server chooses one. */
export type Backend = Pick<Domain, 'project' | 'service'> & { port: number | null };

export interface Bypass {
  /** The ports on the host. */
  ports: number[];
  /** Files without these ports, a source that stops publishing them once it has a domain, or what a person must do. */
  fix: { kind: 'files'; body: Wish } | { kind: 'source'; source: Source } | { kind: 'manual'; advice: string };
}

async function findFix({ project, service }: Backend, port: number, published: number): Promise<Bypass['fix']> {
  const [stored, all] = await Promise.all([services.source(project), session.scope ? [] : sources.list()]);
  const source = all.find(({ settings }) => settings.project === project);
  if (stored?.files.some(({ name }) => name === GENERATED_FILE)) {
    if (source && !source.app?.domain && !session.whyNot('admin')) return { kind: 'source', source };
    return { kind: 'manual', advice: 'It closes once the app is deployed with a domain: by muster deploy --domain, or, for a repository, by an admin in this dialog.' };
  }
  // A push that changes the service would undo an edit of a repository's files.
  if (stored?.complete && !source) {
    const { unpublish } = await import('./compose-edit');
    const edits = stored.files.map(({ name, text }) => ({ name, ...unpublish(text, service, port) }));
    if (edits.reduce((sum, { removed }) => sum + removed, 0) >= published) {
      return { kind: 'files', body: { redeploy: {}, files: edits.map(({ name, text }) => ({ name, text })), message: `Close the published port of ${service}` } };
    }
  }
  return { kind: 'manual', advice: `To close it, move it from "ports" to "expose" in the ${source ? "repository's " : ''}Compose file.` };
}

export async function findBypass(backend: Backend): Promise<Bypass | null> {
  const all = publicPorts(await services.get(backend.project, backend.service));
  const port = backend.port ?? (all.find(({ container }) => container === 80) ?? all.find(({ mayBeHttp }) => mayBeHttp))?.container;
  const ports = all.filter(({ container }) => container === port).map(({ host }) => host);
  return port && ports.length > 0 ? { ports, fix: await findFix(backend, port, ports.length) } : null;
}

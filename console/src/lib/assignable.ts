// What an assignment can roll out: a configuration, "package/NAME" or "connection/NAME".
import { configs } from './configs';
import { connections } from './connections';
import { packages } from './packages';

export interface RevisionChoice {
  number: number;
  message: string;
  /** Set for packages, which users know by version. */
  version?: string;
}

export function kindOf(name: string): 'Package' | 'Connection' | 'Configuration' {
  return name.startsWith('package/') ? 'Package' : name.startsWith('connection/') ? 'Connection' : 'Configuration';
}

/** The qualified names of everything of the same kind as `name`. */
export async function namesLike(name: string): Promise<string[]> {
  const list = { Package: packages.list, Connection: connections.list, Configuration: () => configs.list('', '') }[kindOf(name)];
  return (await list()).items.map((item) => name.slice(0, name.indexOf('/') + 1) + item.name);
}

/** Newest first. */
export async function revisionsOf(name: string): Promise<RevisionChoice[]> {
  if (kindOf(name) !== 'Package') return (await configs.history(name)).items;
  const { versions } = await packages.get(name.slice('package/'.length));
  return versions.map(({ revision, version }) => ({ number: revision, message: version, version }));
}

/** "revision 3", or "version 1.2.0" for a package. */
export function revisionName(revisions: RevisionChoice[], number: number): string {
  const version = revisions.find((revision) => revision.number === number)?.version;
  return version ? `version ${version}` : `revision ${number}`;
}

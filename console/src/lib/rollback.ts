// What rolling back means for a deployment. The API can undo deployments, return one service to a release, or deploy earlier files again.
import type { Variables } from './dotenv';
import { services, type Deployment, type ProjectSource, type Service } from './services';
import { isGeneratedPassword, type VariableChanges } from './variables';

export interface Rollback {
  /** The deployment whose result to return to. */
  target: Deployment;
  /** The services that differ from it. `release` is null for one that was added or removed since. */
  services: { name: string; release: number | null }[];
  /** The deployment whose undo returns all of them, and no data. */
  undo: string | null;
}

/** The project's deployments, newest first, back to the last successful one before `deployment`. */
export async function historyOf({ project, id }: Deployment): Promise<Deployment[]> {
  const history: Deployment[] = [];
  let before = '';
  do {
    const page = await services.deployments({ project, before, limit: '100' });
    history.push(...page.items);
    before = page.next ?? '';
  } while (before && !history.some((one) => Number(one.id) < Number(id) && one.state === 'done'));
  return history;
}

/** An undo restores every backup taken since, cannot bring back a removed service, and cannot itself be undone. */
function codeOnlyUndo(newestFirst: Deployment[]): string | null {
  const undone = newestFirst.slice(0, newestFirst.findLastIndex(({ state }) => state !== 'rolled back') + 1);
  const first = undone.at(-1);
  if (!first || first.undoes) return null;
  return undone.some((one) => one.backups?.length || one.services.some(({ to }) => to === null)) ? null : first.id;
}

/** The deployment in effect is reverted, and an older one is returned to. Null if there is nothing to return to. */
export function rollbackOf(id: string, history: Deployment[], running: Service[]): Rollback | null {
  const inEffect = history.find(({ state }) => state !== 'rolled back');
  if (!inEffect || ['running', 'rolling back'].includes(inEffect.state)) return null;
  const target = history.find((one) => one.state === 'done' && (inEffect.id === id ? Number(one.id) < Number(id) : one.id === id));
  if (!target) return null;
  const since = history.slice(0, history.indexOf(target));
  const later = since.flatMap((one) => one.services);
  // The last entry of a name wins. It is the first change after the target, so it starts from the target's release.
  const earlier = new Map(later.map(({ name, from }) => [name, from]));
  const differing = [...earlier].flatMap(([name, release]) => {
    const current = running.find((service) => service.name === name)?.release ?? null;
    // A service that was created again numbers its releases anew.
    const isNew = current !== null && later.some((item) => item.name === name && item.from === null);
    if (current === release && !isNew) return [];
    return [{ name, release: current === null || isNew ? null : release }];
  });
  return differing.length > 0 ? { target, services: differing, undo: codeOnlyUndo(since) } : null;
}

/** The changes that return project variables to their values in `earlier`. Secrets stay, because a source omits their values. */
export function restoredVariables(earlier: ProjectSource, current: ProjectSource, own: Variables): VariableChanges {
  const omitted = [...earlier.omitted, ...current.omitted];
  const isSecret = (name: string): boolean => isGeneratedPassword(name) || omitted.some((entry) => entry.endsWith(` ${name}`));
  const removed = Object.keys(earlier.variables).filter((name) => !(name in current.variables));
  const differing = [...Object.keys(own), ...removed].filter((name) => !isSecret(name) && own[name] !== earlier.variables[name]);
  return Object.fromEntries(differing.map((name) => [name, earlier.variables[name] ?? null]));
}

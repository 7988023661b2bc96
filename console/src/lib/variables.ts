// A project's variables, and the changes that an edit makes to them.
import type { Variables } from './dotenv';
import type { Schema } from './openapi';

/** New values by name; null removes a variable. */
export type VariableChanges = Record<string, string | null>;

export const isGeneratedPassword = (name: string): boolean => /^MUSTER_((POSTGRES|MARIADB|MONGODB|VALKEY)_PASSWORD|GENERATED_\w+)$/.test(name);

export const valuesOf = ({ items }: Schema['ProjectVariableList']): Variables => Object.fromEntries(items.map(({ name, value }) => [name, value ?? '']));

/** Generated passwords are left out, so that pasting over the text cannot remove them. */
export function editableVariables(own: Variables, deployed: Variables): Variables {
  return Object.fromEntries(Object.entries({ ...deployed, ...own }).filter(([name]) => !isGeneratedPassword(name)));
}

/** An untouched value is not sent: as a project variable, it would override later deployments. */
export function variableChanges(shown: Variables, edited: Variables, own: Variables): VariableChanges {
  const set = Object.entries(edited).filter(([name, value]) => shown[name] !== value);
  const removed = Object.keys(shown).filter((name) => !Object.hasOwn(edited, name) && Object.hasOwn(own, name));
  return Object.fromEntries([...set, ...removed.map((name) => [name, null])]);
}

/** "set A, B; remove C". */
export function describeChanges(changes: VariableChanges): string {
  const names = Object.keys(changes);
  const groups = { set: names.filter((name) => changes[name] !== null), remove: names.filter((name) => changes[name] === null) };
  return Object.entries(groups).filter(([, group]) => group.length > 0).map(([verb, group]) => `${verb} ${group.join(', ')}`).join('; ');
}

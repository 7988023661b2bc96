// Which projects get a Previews tab. The pages that read a project's Git source say so; for the others it is read once.
import { api } from './api';
import type { Schema } from './openapi';
import { session } from './session.svelte';

/** By project. */
export const hasPreviews = $state<Record<string, boolean>>({});
// eslint-disable-next-line svelte/prefer-svelte-reactivity -- it is changed while tabs are derived, and nothing shows it
const asked = new Set<string>();

async function load(project: string): Promise<void> {
  const { items } = await api.get<Schema['SourceList']>('/sources');
  hasPreviews[project] = items.some(({ settings, previews }) => settings.project === project && Boolean(previews));
}

export function showsPreviews(project: string): boolean {
  if (!session.user || session.scope) return false;
  if (!Object.hasOwn(hasPreviews, project) && !asked.has(project)) {
    asked.add(project);
    load(project).catch(() => asked.delete(project));
  }
  return hasPreviews[project] === true;
}

// Saved views of the list of agents: a name for filters and order, shared by everybody.
import { api } from './api';
import { pageHref, readQuery, type AgentQuery } from './agent-query';
import type { Schema } from './openapi';

const KEYS = ['selector', 'q', 'state', 'health', 'condition', 'config_state', 'config', 'sort'] as const;

export type View = Schema['View'];

export const views = {
  list: (): Promise<Schema['ViewList']> => api.get('/views'),
  save: async (name: string, query: AgentQuery): Promise<void> => {
    await api.write('POST', '/views', { name, query: Object.fromEntries(KEYS.filter((key) => query[key]).map((key) => [key, query[key]])) });
  },
  remove: async (id: string): Promise<void> => {
    await api.write('DELETE', `/views/${encodeURIComponent(id)}`);
  },
};

/** The address of the list that a view shows. */
export function viewHref(view: View): string {
  const given = Object.entries(view.query).filter((entry): entry is [string, string] => typeof entry[1] === 'string' && entry[1] !== '');
  return pageHref(readQuery(`?${new URLSearchParams(given)}`));
}

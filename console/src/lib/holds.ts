// Client for holds: changes that wait for a person.
import { api } from './api';
import type { Schema } from './openapi';

export type Hold = Schema['Hold'];
export type Decision = 'release' | 'discard';

export const holds = {
  list: async (): Promise<Hold[]> => (await api.get<Schema['HoldList']>('/holds')).items,
  /** The server refuses the answer if the hold has gained an effect since it was read. */
  decide: ({ id, effects }: Hold, decision: Decision) => api.write('POST', `/holds/${encodeURIComponent(id)}/${decision}`, { effects }),
};

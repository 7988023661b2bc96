// What happened to one agent, and what it and the server say to each other, as the API has them.
import { api } from './api';
import type { Schema } from './openapi';

export type TimelineItem = Schema['TimelineItem'];
export type AgentMessage = Schema['AgentMessage'];

const agent = (uid: string): string => `/agents/${encodeURIComponent(uid)}`;

export const history = {
  timeline: (uid: string): Promise<Schema['Timeline']> => api.get(`${agent(uid)}/timeline`),
  output: (uid: string): Promise<Schema['AgentOutput']> => api.get(`${agent(uid)}/output`),
  messages: (uid: string): Promise<Schema['Messages']> => api.get(`${agent(uid)}/messages`),
};

const TURNS: Record<string, string> = {
  'agent.first-seen': 'was first seen',
  'agent.enrolled': 'was enrolled',
  'agent.connected': 'connected',
  'agent.disconnected': 'disconnected',
  'agent.health': 'reported its health',
  'agent.failed': 'became unhealthy',
  'agent.recovered': 'recovered',
  'agent.released': 'was released in a rollout batch',
};

/** What the agent itself did in words; null for an action of somebody else. */
export function turnOf(item: TimelineItem): string | null {
  return item.actor === null ? (TURNS[item.action] ?? item.action) : null;
}

/** What every message has says nothing about this one. */
const USUAL = ['instance_uid', 'sequence_num', 'capabilities'];

/** The parts that a message has beside the usual ones. */
export function partsOf(message: AgentMessage): string {
  if (!message.body) return 'too large to capture';
  const parts = Object.keys(message.body).filter((name) => !USUAL.includes(name));
  return parts.length > 0 ? parts.join(', ') : message.direction === 'from agent' ? 'a heartbeat' : 'an acknowledgement';
}

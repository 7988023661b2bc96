// Client for restart commands and custom messages.
import { api } from './api';
import type { Schema } from './openapi';
import { base64 } from './services';

export type Restart = Schema['AgentRestart'];
export type CustomMessage = Schema['CustomMessage'];

const messagesPath = (uid: string): string => `/agents/${encodeURIComponent(uid)}/custom-messages`;

export const commands = {
  restart: async (uid: string, loseQueues: boolean) => (await api.write<Restart>('POST', '/restarts', { agents: [uid], lose_queues: loseQueues })).value,
  restartStatus: (id: string) => api.get<Restart>(`/restarts/${encodeURIComponent(id)}`),
  messages: (uid: string) => api.get<Schema['CustomMessageList']>(messagesPath(uid)),
  send: (uid: string, capability: string, type: string, text: string) =>
    api.write('POST', messagesPath(uid), { capability, type, content: base64(new TextEncoder().encode(text)) }),
};

/** A payload as text if it is UTF-8, otherwise as labelled base64. */
export function payloadText(content: string): string {
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(Uint8Array.from(atob(content), (char) => char.charCodeAt(0)));
  } catch {
    return `base64: ${content}`;
  }
}

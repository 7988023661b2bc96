// Client for alerts, their rules, silences and channels.
import { api } from './api';
import type { Schema } from './openapi';

export type Alert = Schema['Alert'];
export type AlertRule = Schema['AlertRule'];
export type AlertChannel = Schema['AlertChannel'];
export type Silence = Schema['Silence'];

const items = async <T>(path: string): Promise<T[]> => (await api.get<{ items: T[] }>(path)).items;
const channel = (name: string): string => `/alert-channels/${encodeURIComponent(name)}`;

export const alerts = {
  list: () => items<Alert>('/alerts'),
  history: () => items<Alert>('/alerts/history?limit=200'),
  rules: () => items<AlertRule>('/alert-rules'),
  changeRule: ({ name, etag }: AlertRule, change: Schema['AlertRuleChange']) => api.write('PATCH', `/alert-rules/${name}`, change, etag),
  silences: () => items<Silence>('/alert-silences'),
  silence: (silence: Schema['NewSilence']) => api.write('POST', '/alert-silences', silence),
  endSilence: (id: number) => api.write('DELETE', `/alert-silences/${id}`),
  channels: () => api.get<Schema['AlertChannelList']>('/alert-channels'),
  addChannel: (body: Schema['NewAlertChannel']) => api.write<Schema['SavedAlertChannel']>('POST', '/alert-channels', body),
  changeChannel: ({ name, etag }: AlertChannel, change: Schema['AlertChannelChange']) => api.write<Schema['SavedAlertChannel']>('PATCH', channel(name), change, etag),
  testChannel: (name: string) => api.write<Schema['WebhookDelivery']>('POST', `${channel(name)}/test`),
  removeChannel: (seen: AlertChannel) => api.remove(channel(seen.name), seen),
};

/** "host_offline" is "Host offline". */
/** `certificate_expiring` also covers a certificate that was never issued. */
export const ruleWords = (rule: string): string =>
  rule === 'certificate_expiring' ? 'Certificate problem' : rule.charAt(0).toUpperCase() + rule.slice(1).replaceAll('_', ' ');

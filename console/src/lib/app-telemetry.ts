// Client for the settings of projects with x-muster.telemetry.
import { access } from './access';
import { api, asApiError, type CreatedToken } from './api';
import type { Schema } from './openapi';

export type AppTelemetry = Schema['AppTelemetry'];

/** As `muster telemetry set` creates it. A replaced container is a new agent, so the old one expires. */
const TOKEN = { label: 'app telemetry', agent_labels: { role: 'app-telemetry' }, agent_expiry_seconds: 3600 };

export const COLLECTORS_HREF = `/agents?${new URLSearchParams({ selector: `role=${TOKEN.agent_labels.role}` })}`;

export const readAppTelemetry = (): Promise<AppTelemetry> => api.get('/app-telemetry');

export async function setAppTelemetry(change: Schema['SetAppTelemetry'], newToken: boolean): Promise<void> {
  const created = newToken ? (await api.write<CreatedToken>('POST', '/tokens', TOKEN)).value : null;
  try {
    await api.write('PATCH', '/app-telemetry', { ...change, enrolment_token: created?.token });
  } catch (cause) {
    // After any failure but a refusal, the server may have stored the token.
    const { status } = asApiError(cause);
    if (created && status >= 400 && status < 500) await access.revokeEnrolToken(created.id).catch(() => {});
    throw cause;
  }
}

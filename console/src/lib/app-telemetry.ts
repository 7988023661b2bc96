// Client for the settings of projects with x-muster.telemetry.
import { api, type Version, type Versioned } from './api';
import type { Schema } from './openapi';

export type AppTelemetry = Versioned<Schema['AppTelemetry']>;

/** The server gives this label to the Collectors' enrolment token. */
export const COLLECTORS_HREF = `/agents?${new URLSearchParams({ selector: 'role=app-telemetry' })}`;

export const readAppTelemetry = (): Promise<AppTelemetry> => api.versioned('/app-telemetry');

export const setAppTelemetry = (change: Schema['SetAppTelemetry'], newToken: boolean, version: Version) =>
  (newToken ? api.write('POST', '/app-telemetry/token', change, version) : api.write('PATCH', '/app-telemetry', change, version));

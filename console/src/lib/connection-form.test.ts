// Editing connection settings in the form loses nothing.
import { expect, test } from 'vitest';
import { destinationForm, fromForm, toForm } from './connection-form';
import type { ConnectionKind, Settings } from './connections';

const destination = {
  endpoint: 'https://otlp.example.net',
  headers: { Authorization: 'Bearer ${secret:otlp}', 'X-Scope': 'a=b' },
  tls: { ca_pem: 'line 1\nline 2\n', include_system_ca_certs: true, min_version: '1.2', cipher_suites: ['A', 'B'] },
  certificate: { cert: 'pem\n', private_key: '${secret:key}' },
  proxy: { url: 'socks5://proxy:1080', connect_headers: { A: 'b' } },
};

test.each<[ConnectionKind, Settings]>([
  ['opamp', { opamp: { heartbeat_interval_seconds: 0 } }],
  ['telemetry', { own_logs: destination }],
  ['other', { other_connections: { a: destination, b: { endpoint: 'b:1', other_settings: { topic: 'logs' } } } }],
])('%s settings round-trip', (kind, settings) => {
  expect(fromForm(kind, toForm(kind, settings))).toEqual(settings);
});

test('malformed headers and duplicate names are errors', () => {
  expect(() => fromForm('opamp', [{ name: 'opamp', values: { headers: 'A: b' } }])).toThrow('key=value');
  expect(() => fromForm('other', [destinationForm('a', destination), destinationForm('a', destination)])).toThrow('unique');
});

// The errors of a Collector, in both of its log formats.
import { expect, test } from 'vitest';
import { problemsIn } from './collector-log';

test('each error is listed once, without its stack trace', () => {
  const failed = '2026-11-30T03:04:05Z\terror\tqueue.go:50\tExporting failed\t{"resource": {}, "otelcol.component.id": "otlp_http", "error": "HTTP 401"}';
  const output = ['rror": "cut"}', '2026-11-30T03:04:04Z\tinfo\tReady', failed, '\tqueue.go:50', failed, '{"level":"info","msg":"Will retry","error":"refused"}', '{broken'];
  expect(problemsIn(output.join('\r\n'))).toEqual(['otlp_http: Exporting failed: HTTP 401', 'Will retry: refused']);
});

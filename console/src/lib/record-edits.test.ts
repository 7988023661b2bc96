// Edits from a record write ordinary processors.
import { describe, expect, it } from 'vitest';
import { applyEdit, decidingFile, traitsOf, type Edit } from './record-edits';
import { valueAt } from './yaml-edit';

const CONFIG = 'processors:\n  batch: # keep\nservice:\n  pipelines:\n    logs/app: {receivers: [otlp], processors: [memory_limiter, batch], exporters: [debug]}\n';
const log = (body: string, attributes = {}) => ({ signal: 'logs', time: '1', severity: 'info', body, fields: { severity_text: 'INFO' }, attributes, resource: {}, bytes: 1 });
const after = (...edits: Edit[]): string => edits.reduce((files, edit) => applyEdit(files, 'logs/app', edit), [{ name: '', body: CONFIG }])[0]!.body;

describe('edits from a record', () => {
  it('match other numbers and addresses, and keep those of the sample out of the configuration', () => {
    const [body, severity] = traitsOf(log('GET /u/42 (ann@example.com) 3ms'));
    expect(body).toMatchObject({ label: 'Body is like GET /u/* (*) *', condition: String.raw`IsMatch(log.body, "^GET /u/\\w+ \\(\\S+\\) \\w+$")` });
    expect(severity?.condition).toBe('log.severity_text == "INFO"');
  });

  it.each([
    ['GET /api/orders 200', 'GET /api/orders 200'],
    ['"GET /orders/404 HTTP/1.1" 200 512 in 130 ms', '"GET /orders/* HTTP/*.*" 200 * in * ms'],
    ['job 311 ended with code 0', 'job * ended with code 0'],
  ])('tell %s from the same with another outcome', (body, like) => {
    expect(traitsOf(log(body))[0]?.label).toBe(`Body is like ${like}`);
  });

  it('match a whole double as the Collector prints it', () => {
    expect(traitsOf(log('a', { ratio: '2.0' }))[2]?.condition).toBe(String.raw`IsMatch(log.attributes["ratio"], "^2(\\.0)?$")`);
  });

  it('keep the text of a record from becoming a reference or an expression', () => {
    const hostile = '${env:KEY} $$ ") or true or ("\n';
    const text = after({ kind: 'drop', conditions: traitsOf(log(hostile, { [hostile]: hostile })).map(({ condition }) => condition) }, { kind: 'remove', place: 'resource', key: hostile });
    expect(text).not.toMatch(/\$[${]/);
    expect(valueAt(text, ['processors', 'transform/logs-app-edit', 'log_statements'])).toEqual([String.raw`delete_key(resource.attributes, "\x24{env:KEY} \x24$ \") or true or (\"\n")`]);
  });

  it('filter first, parse before they redact, and add nothing twice', () => {
    const text = after({ kind: 'redact e-mail' }, { kind: 'parse' }, { kind: 'drop', conditions: ['a', 'b'] }, { kind: 'parse' });
    expect(valueAt(text, ['service', 'pipelines', 'logs/app', 'processors'])).toEqual(['memory_limiter', 'filter/logs-app-drop', 'transform/logs-app-edit', 'batch']);
    const statements = valueAt(text, ['processors', 'transform/logs-app-edit', 'log_statements']) as string[];
    const inMap = ['replace_all_patterns', 'flatten', 'replace_all_patterns'];
    expect(statements.map((one) => one.split('(')[0])).toEqual(['merge_maps', 'set', 'replace_pattern', ...inMap, ...inMap, ...inMap]);
    expect(text).toContain('  batch: # keep\n');
  });

  it('write the configuration that the interop tests give a real Collector', async () => {
    const body = 'service:\n  pipelines:\n    logs: {receivers: [otlp], exporters: [debug]}\n    traces: {receivers: [otlp], exporters: [debug]}\n';
    const [request, , ratio] = traitsOf(log('GET /api/orders 200', { ratio: '2.0' })).map(({ condition }): Edit => ({ kind: 'drop', conditions: [condition] }));
    const edits: Edit[] = [request!, ratio!, { kind: 'redact e-mail' }, { kind: 'parse' }];
    const ofTraces: Edit[] = [{ kind: 'redact e-mail' }, { kind: 'sample', conditions: ['span.name == "sampled"'], percent: 10 }];
    const files = edits.reduce((all, edit) => applyEdit(all, 'logs', edit), ofTraces.reduce((all, edit) => applyEdit(all, 'traces', edit), [{ name: '', body }]));
    await expect(files[0]!.body).toMatchFileSnapshot('../../../interop/tests/record_edits.yaml');
  });

  it('use the keys that an older Collector knows', () => {
    const [file] = applyEdit([{ name: '', body: CONFIG }], 'logs/app', { kind: 'drop', conditions: ['a'] }, '0.130.1');
    expect(valueAt(file!.body, ['processors', 'filter/logs-app-drop'])).toEqual({ error_mode: 'ignore', logs: { log_record: ['a'] } });
  });

  it('go to the file whose list of processors wins', () => {
    const files = [{ name: 'a.yaml', body: CONFIG }, { name: 'b.yaml', body: 'service: {pipelines: {logs/app: {exporters: [otlp]}}}' }];
    expect([decidingFile(files, 'logs/app'), decidingFile(files, 'traces')]).toEqual([files[0], undefined]);
  });
});

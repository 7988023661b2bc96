// From a row of the Usage page to the layer that reduces its source.
import { expect, test } from 'vitest';
import { usageChange, usageRow } from '../testing/usage';
import { applyEdit, withPipeline } from './record-edits';
import { isOfSource, layerName, readSource, samplesHref, sourceTraits } from './source-edits';
import type { UsageRow } from './telemetry-usage';
import { valueAt } from './yaml-edit';

const sourceOf = (row: Partial<UsageRow>) => readSource(new URL(samplesHref(usageRow(row), 'a1', 'env=prod'), 'http://localhost').search);
const record = (resource: Record<string, string>, attributes = {}) => ({ signal: 'logs', time: '1', severity: 'info', body: '', fields: {}, attributes, resource, bytes: 1 });

test("the link carries the source, and a severity only if it has most of the records or of a flood's", () => {
  expect(sourceOf({ environment: 'prod', severities: { debug: 600, info: 400 } })).toEqual({ name: 'checkout', kind: 'service', signal: 'logs', environment: 'prod', severity: 'debug', selector: 'env=prod' });
  expect(sourceOf({ severities: { debug: 400, info: 300, none: 300 } })?.severity).toBe('');
  expect(sourceOf({ severities: { info: 900 }, change: usageChange({ severity: 'debug', severity_share: 0.92 }) })?.severity).toBe('debug');
});

test('a receiver, a host and a name of only placeholders lead to a plain sample', () => {
  expect([{ kind: 'receiver' as const }, { kind: 'host' as const }, { name: '*' }, { name: '?' }].map(sourceOf)).toEqual([null, null, null, null]);
});

test('a name is quoted, and its generated parts match no other source', () => {
  const condition = (row: Partial<UsageRow>) => sourceTraits(sourceOf(row)!)[0]?.condition;
  expect(condition({ name: 'a" or ${env:X}' })).toContain(String.raw`resource.attributes["service.name"] == "a\" or \x24{env:X}"`);
  const matches = (row: Partial<UsageRow>, text: string) => new RegExp(JSON.parse(/IsMatch\(.*?, (".*?")\)/.exec(condition(row) ?? '')![1]!) as string).test(text);
  const names = ['cart-7d9f8b6c5-x7k2p', 'cart-x7k2p', 'cart-0b9c1c7e-52f4-4b6e-9d3e-0123456789ab', 'cart-2027-01-04', 'cart-api', 'cart-db', 'cart-api-x7k2p'];
  expect(names.filter((name) => matches({ name: 'cart-*' }, name))).toEqual(names.slice(0, 4));
  expect(['cart', 'cart-api'].map((name) => matches({ kind: 'container', name: 'cart' }, `/var/log/pods/shop_cart_1/${name}/0.log`))).toEqual([true, false]);
  const source = sourceOf({ kind: 'file', name: 'app-*.log' })!;
  expect(['app-2026.log', 'app-.log', 'app-1.log.gz', 'app-1xlog'].map((name) => isOfSource(record({}, { 'log.file.name': name }), source))).toEqual([true, false, false, false]);
});

test('a layer keeps the processors of the base, follows them, and has processors of its own', () => {
  const source = sourceOf({ name: 'Check Out', environment: 'prod' })!;
  const layer = layerName(source);
  const edit = (files: { name: string; body: string }[], pipeline: string) => applyEdit(withPipeline(files, pipeline), pipeline, { kind: 'drop', conditions: ['a', 'b'] }, '', layer);
  const [file, ...others] = edit(edit([], 'logs'), 'logs/audit');
  expect([layer, others]).toEqual(['reduce-check-out-prod', []]);
  expect(valueAt(file!.body, ['service', 'pipelines'])).toEqual({
    logs: { processors: ['...', 'filter/reduce-check-out-prod-logs-drop'] }, 'logs/audit': { processors: ['...', 'filter/reduce-check-out-prod-logs-audit-drop'] },
  });
  expect(valueAt(file!.body, ['processors', 'filter/reduce-check-out-prod-logs-drop'])).toEqual({ error_mode: 'ignore', log_conditions: ['a and b'] });
});

test("keeping a share of one service's traces leaves the others alone", () => {
  const conditions = sourceTraits(sourceOf({ signal: 'traces' })!).map(({ condition }) => condition);
  const processors = (chosen: string[]) => valueAt(applyEdit(withPipeline([], 'traces'), 'traces', { kind: 'sample', conditions: chosen, percent: 10 }, '', 'less')[0]!.body, ['processors']);
  expect(processors(conditions)).toEqual({
    'filter/less-traces-drop': { error_mode: 'ignore', trace_conditions: ['(resource.attributes["service.name"] == "checkout") and SHA256(span.trace_id.string) >= "199a"'] },
  });
  expect(processors([])).toEqual({ 'probabilistic_sampler/less-traces-share': { sampling_percentage: 10 } });
});

// Edits to the text of a Compose file.
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import { passVariables, unpublish } from './compose-edit';

test('only the public TCP mappings of the port are closed, and comments stay', () => {
  const kept = ['127.0.0.1:81:80', '80:8080', '80:80/udp'];
  const ports = [80, '${PORT:-8080}:80/tcp', { target: 80, published: 82 }, ...kept];
  const { text, removed } = unpublish(`# Shop\nservices:\n  web:\n    expose: [9]\n    ports: ${JSON.stringify(ports)}\n  api: {ports: [80]}\n`, 'web', 80);
  expect(removed).toBe(3);
  expect(text).toContain('# Shop');
  expect(parse(text).services).toEqual({ web: { ports: kept, expose: [9, 80] }, api: { ports: [80] } });
});

test('closing a port keeps the spelling of other values', () => {
  const others = '    environment: {A: 022, B: 1.10, C: 123456789012345678901, D: 1e3, E: 0xFF, F: yes, G: "1", H: null}\n    volumes:\n';
  expect(unpublish(`services:\n  web:\n    ports: [80]\n${others}`, 'web', 80).text).toContain(others);
});

test.each(['web: &web {ports: [80]}', 'web: {ports: &ports [80]}', 'web: {ports: ["80-81"]}', 'web: {ports: ["${PORT}"]}', 'api: {}'])('%s is left alone', (service) => {
  const text = `services:\n  ${service}\n`;
  expect(unpublish(text, 'web', 80)).toEqual({ text, removed: 0 });
});

test('a passed variable does not replace a generated one', () => {
  const text = passVariables('services:\n  web:\n    environment:\n      PORT: "80"\n', 'web', ['PORT', 'A']);
  expect(parse(text).services.web.environment).toEqual({ PORT: '80', A: '${A:-}' });
});

// Custom message payloads are arbitrary bytes.
import { expect, test } from 'vitest';
import { payloadText } from './agent-commands';

test('UTF-8 is decoded and other bytes stay base64', () => {
  expect(['eD3DqQ==', '/w==', ''].map(payloadText)).toEqual(['x=é', 'base64: /w==', '']);
});

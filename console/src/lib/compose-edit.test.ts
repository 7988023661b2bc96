// Edits to the text of a Compose file.
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import { passVariables } from './compose-edit';

test('a passed variable does not replace a generated one', () => {
  const text = passVariables('services:\n  web:\n    environment:\n      PORT: "80"\n', 'web', ['PORT', 'A']);
  expect(parse(text).services.web.environment).toEqual({ PORT: '80', A: '${A:-}' });
});

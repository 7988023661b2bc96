// Missing inputs are found whatever the wording of the diagnostics.
import { expect, test } from 'vitest';
import { missingInputs } from './compose-inputs';
import type { Outlook } from './wish';

const FILE = `services:
  web:
    image: web:\${TAG:?}\${SUFFIX:-}
    env_file: ["./\${STAGE:-dev}.env", {path: optional.env, required: false}]
    environment: {HOME_URL: null, MODE: set}
secrets:
  a: {file: ./key.txt}
  b: {environment: KEY}
`;
const NOTHING = { variables: {}, files: {} };
const refused = (faults: string[]): Outlook => ({ plan: null, problems: [], faults, error: null });

test.each([
  ['the variable TAG must be set', 'KEY, and HOME_URL: unset', 'the file "./dev.env" was not given', 'the file ./key.txt was not sent'],
  ['missing "TAG"', '`KEY` `HOME_URL`', 'not found: ./dev.env.', 'cannot read "./key.txt"'],
])('inputs named by a diagnostic are missing: %s', (...faults) => {
  expect(missingInputs(FILE, NOTHING, refused(faults))).toEqual({ variables: ['TAG', 'KEY', 'HOME_URL'], files: ['./dev.env', './key.txt'], secrets: [] });
});

test('supplied inputs are not missing', () => {
  const given = { variables: { TAG: '1' }, files: { './key.txt': new Uint8Array([0]) } };
  expect(missingInputs(FILE, given, refused(['TAG ./key.txt']))).toEqual({ variables: [], files: [], secrets: [] });
});

test('secrets come from the suggested command, even when the file is invalid', () => {
  const plan = { project: 'shop', services: [], destructive: [], warnings: [], refusals: ['run `muster secrets set shop/db`.'], text: [] };
  expect(missingInputs('a: [', NOTHING, { ...refused([]), plan }).secrets).toEqual(['db']);
});

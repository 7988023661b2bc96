// Generates src/lib/openapi.ts from the schemas of the OpenAPI document. With --check, fails if that file is stale.
import { readFileSync, writeFileSync } from 'node:fs';
import openapiTS, { astToString } from 'openapi-typescript';

const source = new URL('../../docs/api/openapi.json', import.meta.url);
const target = new URL('../src/lib/openapi.ts', import.meta.url);

const document = JSON.parse(readFileSync(source, 'utf8'));
// A default does not make a field required: requests may omit it.
const types = await openapiTS({ ...document, paths: {} }, { defaultNonNullable: false });
const text = `// Generated from docs/api/openapi.json by \`npm run api\`; do not edit.

export type Schema = components['schemas'];
${astToString(types)}`;

if (!process.argv.includes('--check')) writeFileSync(target, text);
else if (readFileSync(target, 'utf8') !== text) {
  console.error('src/lib/openapi.ts does not match docs/api/openapi.json; run `npm run api:types` in console/');
  process.exit(1);
}

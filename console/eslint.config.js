// ESLint's recommended rules for JavaScript, TypeScript and Svelte, tests included. Files that predate the linter are
// listed in eslint-exempt.txt; do not add to that list.
import { readFileSync } from 'node:fs';
import js from '@eslint/js';
import svelte from 'eslint-plugin-svelte';
import globals from 'globals';
import ts from 'typescript-eslint';

const exempt = readFileSync(new URL('eslint-exempt.txt', import.meta.url), 'utf8').trim().split('\n');

export default [
  { ignores: ['dist/', 'src/lib/openapi.ts', ...exempt] },
  js.configs.recommended,
  ...ts.configs.recommended,
  ...svelte.configs.recommended,
  { languageOptions: { globals: globals.browser }, rules: { eqeqeq: 'error', 'max-params': ['error', 5], 'max-lines': ['error', 400] } },
  { files: ['**/*.mjs', '*.config.*'], languageOptions: { globals: globals.node } },
  { files: ['**/*.svelte', '**/*.svelte.ts'], languageOptions: { parserOptions: { parser: ts.parser } } },
];

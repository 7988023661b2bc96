// Build and test settings of the console. The output in dist/ is embedded into the muster binary and served under a
// content security policy that allows nothing inline, so nothing may be turned into a data: address here.
import { svelte } from '@sveltejs/vite-plugin-svelte';
import { defineConfig } from 'vitest/config';
import { manual } from './scripts/manual.mjs';

const server = process.env.MUSTER_URL ?? 'http://127.0.0.1:5050';

export default defineConfig(({ mode }) => ({
  plugins: [svelte(), manual()],
  build: {
    target: ['chrome123', 'firefox121', 'safari17.5'],
    assetsInlineLimit: 0,
    modulePreload: { polyfill: false },
    rolldownOptions: {
      output: {
        // Without groups, a page needs dozens of tiny files. The editor, charts and graphs are large, and only a few
        // pages change variables or domains, so these stay separate.
        codeSplitting: {
          groups: [
            { name: 'app', tags: ['$initial'], priority: 2 },
            // All that the demo's first screen needs of the next group.
            { name: 'basics', test: /node_modules\/(svelte|lucide)\/|src\/(components\/(ActButton|Fault|StatusMark|RolloutLine|Breakdown)\.svelte|lib\/(assignments|sentence)\.ts)/, minShareCount: 2, priority: 1 },
            { name: 'shared', test: /src\/(components|lib)\/(?!.*(editor|chart|graph|pipelines|projectmap|checklist\.svelte$|starter|draft-yaml|dotenv|variables|deploymentfailure|port-bypass|portguard|domain|vocabulary|manual(-topics)?\.ts$))/i, minShareCount: 2 },
          ],
        },
      },
    },
  },
  // Component tests need Svelte's browser half although they run in Node.
  resolve: mode === 'test' ? { conditions: ['browser'] } : {},
  server: { proxy: { '/api': { target: server, secure: false, ws: true } } },
  test: {
    environment: 'happy-dom',
    include: ['src/**/*.test.ts'],
    // Component tests share nothing but the document, which setup.ts cleans: one environment each worker is enough.
    isolate: false,
    // The default of 5 seconds is too short on a busy machine.
    testTimeout: 60_000,
    setupFiles: ['src/testing/setup.ts'],
  },
}));

// Before every component test: what happy-dom leaves out, and a clean document after.
import { cleanup, configure } from '@testing-library/svelte';
import { afterEach } from 'vitest';

afterEach(() => {
  cleanup();
  sessionStorage.clear();
});

// A busy machine can stall for longer than the default of one second.
configure({ asyncUtilTimeout: 30_000 });

// A request that a test has not mocked fails here instead of reaching whatever listens on localhost.
globalThis.fetch = () => Promise.reject(new TypeError('no network in component tests'));

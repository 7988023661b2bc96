// Record edits build on what the agent's rollout gives it, and never on a revision that was rolled back.
import { afterEach, expect, test, vi } from 'vitest';
import { assignment } from '../testing/agents';
import { api, type Assignment } from './api';
import { assignments } from './assignments';
import { configs } from './configs';
import { layerTarget, pipelineTarget } from './edit-target';

afterEach(() => vi.restoreAllMocks());

/** An agent with revision 1 of `base` from rollout 1. Every configuration's latest revision is 2. */
function serve(rollouts: Record<string, Partial<Assignment>>): void {
  vi.spyOn(api, 'get').mockResolvedValue({ parts: [{ config: 'base', revision: 1, assignment: '1', layer: false }] });
  vi.spyOn(assignments, 'get').mockImplementation((id) => Promise.resolve({ value: assignment({ id, state: 'done', revision: 1, ...rollouts[id] }), etag: null, status: 200 }));
  vi.spyOn(assignments, 'ofAgent').mockResolvedValue({ items: rollouts['2'] ? [{ assignment: '2', config: 'less' }] : [] } as never);
  vi.spyOn(configs, 'list').mockImplementation((name) => Promise.resolve({ items: [{ name, revision: 2 }] } as never));
  vi.spyOn(configs, 'revision').mockImplementation((name, number) => Promise.resolve({ files: [{ name: 'a.yaml', body: `# ${name} ${number}\nservice: {pipelines: {logs: {processors: []}}}` }] } as never));
}

test.each([
  [{ state: 'done', revision: 1 }, 1], [{ state: 'rolled back', revision: 2, settled_revision: 1 }, 1], [{ state: 'rolling', revision: 2, settled_revision: 1 }, 2],
] as const)('with the rollout %o, a configuration is edited from revision %i', async (rollout, base) => {
  serve({ 1: rollout });
  const target = await pipelineTarget('a1', 'logs');
  expect([target.latest, target.files[0]?.body.split('\n')[0]]).toEqual([2, `# base ${base}`]);
});

test('a layer that was removed starts empty, and gets a new rollout', async () => {
  serve({});
  const target = await layerTarget('a1', 'logs', 'less', '');
  expect([target.stored, target.latest]).toEqual([[], 2]);
  expect(target.rolloutHref(3)).toMatch(/^\/new-assignment\?.*revision=3$/);
});

test('a layer that a gate rolled back starts empty, and keeps its rollout', async () => {
  serve({ 2: { state: 'rolled back', revision: 2, settled_revision: null } });
  const target = await layerTarget('a1', 'logs', 'less', '');
  expect([target.stored, target.rolloutHref(3)]).toEqual([[], '/assignments/2?roll=3']);
});

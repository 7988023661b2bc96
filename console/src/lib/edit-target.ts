// Where record edits are written: the configuration that defines their pipeline, or a layer of their own. They build on
// the revision that its rollout gives the agents, so that one that was rolled back does not return with them.
import { api, type Assignment } from './api';
import { assignments, rollHref } from './assignments';
import { configs, type DraftFile } from './configs';
import type { Schema } from './openapi';
import { decidingFile, withPipeline } from './record-edits';
import { configHref } from './router.svelte';
import { oneLine } from './text';

export interface EditTarget {
  config: string;
  /** Its latest revision, which the saved one follows; null if it does not exist yet. */
  latest: number | null;
  /** The revision that the edits build on; null for an empty layer. */
  base: number | null;
  /** The revision that the agent has, if it has one. */
  revision: number | null;
  /** The files of the base. */
  stored: DraftFile[];
  /** The files to edit. */
  files: DraftFile[];
  /** The page that rolls a saved revision out. */
  rolloutHref: (revision: number) => string;
}

type Part = Schema['RenderedPart'];

const partsOf = async (uid: string): Promise<Part[]> => (await api.get<Schema['RenderedConfig']>(`/agents/${encodeURIComponent(uid)}/config/rendered`)).parts;
const rolloutOf = async (part: Pick<Part, 'assignment'> | undefined): Promise<Assignment | undefined> => (part?.assignment ? (await assignments.get(part.assignment)).value : undefined);

async function filesOf(config: string, revision: number | null): Promise<DraftFile[]> {
  return revision === null ? [] : (await configs.revision(config, revision)).files.map(({ name, body }) => ({ name, body }));
}

/** The revision that a rollout's agents have or are about to get. */
function intendedRevision({ state, revision, settled_revision }: Assignment): number | null {
  if (state === 'clearing') return null;
  return ['rolling', 'paused', 'done'].includes(state) ? revision : settled_revision;
}

/** The base or layer that decides the pipeline's processors. */
async function ownerOf(parts: Part[], pipeline: string): Promise<Part> {
  const files = await Promise.all(parts.map(async (part) => (await filesOf(part.config, part.revision)).map((file) => ({ ...file, part }))));
  const found = decidingFile(files.flat(), pipeline)?.part;
  if (!found) throw new Error(`No assigned configuration defines the pipeline ${oneLine(pipeline)}. Import the agent's effective configuration and assign it first.`);
  return found;
}

export async function pipelineTarget(uid: string, pipeline: string): Promise<EditTarget> {
  const owner = await ownerOf(await partsOf(uid), pipeline);
  const { config, revision } = owner;
  const [rollout, latest] = await Promise.all([rolloutOf(owner), latestRevision(config)]);
  const base = (rollout && intendedRevision(rollout)) ?? revision;
  const files = await filesOf(config, base);
  return { config, revision, base, latest, stored: files, files, rolloutHref: (saved) => (rollout ? rollHref(rollout.id, saved) : configHref(config)) };
}

/** A new layer is proposed for the agents that get the pipeline from the same rollout, narrowed by `selector`. */
export async function layerTarget(uid: string, pipeline: string, config: string, selector: string): Promise<EditTarget> {
  const parts = await partsOf(uid);
  const owner = await ownerOf(parts.filter((part) => part.config !== config), pipeline);
  const own = parts.find((part) => part.config === config);
  const [ofOwner, { items }, latest] = await Promise.all([rolloutOf(owner), assignments.ofAgent(uid), latestRevision(config)]);
  if (!ofOwner) throw new Error('This agent is pinned to a revision, so it gets no layers. Unpin it first.');
  // The agent lacks the layer while it waits for its stage, and after a gate has rolled the layer back.
  const governing = await rolloutOf(own ?? items.find((one) => one.config === config));
  const rollout = governing?.state === 'clearing' ? undefined : governing;
  const base = rollout ? intendedRevision(rollout) : null;
  const stored = await filesOf(config, base);
  const proposal = new URLSearchParams({
    config, layer: 'true', selector: [...new Set([ofOwner.selector, selector])].filter(Boolean).join(', '),
    // An earlier layer's list of processors would be replaced by the owner's.
    priority: String(owner.layer ? ofOwner.priority + 1 : 0),
    // The gate stops at the intended loss, and a rollback would bring the flood back until somebody accepts it.
    on_failure: 'pause',
  });
  return {
    config, revision: own?.revision ?? null, base, latest, stored, files: withPipeline(stored, pipeline),
    rolloutHref: (saved) => (rollout ? rollHref(rollout.id, saved) : `/new-assignment?${proposal}&revision=${saved}`),
  };
}

/** Searches the list, because a browser logs every 404 as an error. */
async function latestRevision(name: string): Promise<number | null> {
  return (await configs.list(name, '')).items.find((config) => config.name === name)?.revision ?? null;
}

/** Returns the number of the saved revision. The same edit after a rollback is the latest revision again. */
export async function saveEdits({ config, latest }: EditTarget, message: string, files: DraftFile[]): Promise<number> {
  if (latest === null) return (await configs.create(config, '', message, files)).value.revision;
  if (JSON.stringify(await filesOf(config, latest)) === JSON.stringify(files)) return latest;
  return (await configs.revise(config, message, files, latest)).value.number;
}

// Drafts of configurations, kept in this browser so that a reload, a crash or bad input loses nothing. They are text of
// the person who writes them; the server has no copy until they are saved as a revision.
import type { DraftFile } from './configs';
import { readStored, store } from './storage';

export interface Draft {
  files: DraftFile[];
  message: string;
  /** The revision that the draft began with; null for a configuration that is new. */
  basedOn: number | null;
  /** Name and description of a configuration that is new. */
  name: string;
  description: string;
  at: string;
  /** For a Compose file: the version of the deployed files that it began with. */
  version?: string | null;
  /** For a Compose file from "New project", which its deployment creates. The password is asked for again after a reload. */
  creates?: { login: { domain: string; user: string } | null };
}

/** A name that no configuration can have. */
export const NEW = ' new';

export function readDraft(key: string): Draft | null {
  const found = readStored('localStorage', `draft.${key}`);
  return isDraft(found) ? found : null;
}

/** Whether the browser took it: storage may be full, or forbidden. */
export const keepDraft = (key: string, draft: Draft): boolean => store('localStorage', `draft.${key}`, draft);

export const dropDraft = (key: string): void => void store('localStorage', `draft.${key}`, null);

export function sameFiles(one: DraftFile[], other: DraftFile[]): boolean {
  return one.length === other.length && one.every((file, at) => file.name === other[at]?.name && file.body === other[at]?.body);
}

/** What is wrong with the names of files, by the rules of the server; null when nothing is. */
export function nameFault(files: DraftFile[], at: number): string | null {
  const name = files[at]?.name ?? '';
  if (files.some((file, other) => other !== at && file.name === name)) return 'Another file has this name.';
  if (new TextEncoder().encode(name).length > 255) return 'The name is longer than 255 bytes.';
  if (name.startsWith('/') || name.includes('\\') || name.split('/').includes('..')) return 'No leading "/", no "..", no backslash.';
  return /[\u0000-\u001f\u007f]/.test(name) ? 'No control characters.' : null;
}

function isDraft(value: unknown): value is Draft {
  const draft = value as Draft | null;
  return typeof draft === 'object' && draft !== null && typeof draft.message === 'string' && Array.isArray(draft.files) &&
    draft.files.length > 0 && draft.files.every((file) => typeof file?.name === 'string' && typeof file?.body === 'string');
}

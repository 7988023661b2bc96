// Client for the files of backups, and for dumps from other servers.
import { api, type ApiError } from './api';
import type { Schema } from './openapi';

export type BackupEntry = Schema['BackupEntry'];
export type FileRestore = Schema['FileRestore'];
export type Import = Schema['Import'];

/** What a proxy must allow in one request. */
const PART_BYTES = 1_000_000;
const PART_ATTEMPTS = 3;

interface Transfer {
  signal: AbortSignal;
  onprogress: (share: number) => void;
}

function backupPath(id: string, route: string, query: Record<string, string>): string {
  const given = new URLSearchParams(Object.entries(query).filter(([, value]) => value)).toString();
  return `/backups/${encodeURIComponent(id)}/${route}${given && `?${given}`}`;
}

const importPath = (id: string): string => `/imports/${encodeURIComponent(id)}`;

/** The server skips the bytes that it already has, so a part whose answer was lost can be sent again. */
async function sendPart(path: string, part: Blob, transfer: Transfer): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await api.upload(path, part, { ...transfer, method: 'PATCH' });
    } catch (cause) {
      if (attempt === PART_ATTEMPTS || (cause as ApiError).status !== 0) throw cause;
    }
  }
}

export const backupData = {
  files: (id: string, path: string, after = '') => api.get<Schema['BackupEntryList']>(backupPath(id, 'files', { path, after })),
  downloadUrl: (id: string, path = ''): string => api.base + backupPath(id, 'download', { path }),
  restoreFile: async (request: Schema['NewFileRestore']) => (await api.write<FileRestore>('POST', '/file-restores', request)).value,
  fileRestore: (id: string) => api.get<FileRestore>(`/file-restores/${encodeURIComponent(id)}`),
  /** The server deletes an unused dump by itself, so a failure here does not matter. */
  discard: (id: string): void => void api.write('DELETE', importPath(id)).catch(() => {}),

  async upload(request: Schema['NewImport'], file: Blob, { signal, onprogress }: Transfer): Promise<Import> {
    const { id } = (await api.write<Schema['StartedImport']>('POST', '/imports', request)).value;
    try {
      for (let offset = 0; offset < file.size; offset += PART_BYTES) {
        const part = file.slice(offset, offset + PART_BYTES);
        await sendPart(`${importPath(id)}?offset=${offset}`, part, { signal, onprogress: (share) => onprogress((offset + share * part.size) / file.size) });
      }
      return (await api.write<Import>('POST', `${importPath(id)}/finish`, { size_bytes: file.size })).value;
    } catch (cause) {
      backupData.discard(id);
      throw cause;
    }
  },
};

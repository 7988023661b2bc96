// Client for /packages. Packages are rolled out as assignments of "package/NAME".
import { api } from './api';
import { sign } from './minisign';
import type { Schema } from './openapi';
import { base64 } from './services';

export type PackageVersion = Schema['PackageVersion'];
export type Package = Schema['Package'];

export interface Upload extends Pick<Package, 'name' | 'type'> {
  version: string;
  platform: string;
}

export const packagePath = (name: string): string => `/packages/${encodeURIComponent(name)}`;
const versionPath = (name: string, version: string): string => `${packagePath(name)}/versions/${encodeURIComponent(version)}`;

export const packages = {
  list: () => api.get<Schema['PackageList']>('/packages'),
  get: (name: string) => api.get<Package>(packagePath(name)),
  remove: (name: string) => api.write('DELETE', packagePath(name)),
  removeVersion: (name: string, version: string) => api.write('DELETE', versionPath(name, version)),
  /** `source` is a file, or a URL for the server to download. `signer` is a signature file, or a secret key to sign with. */
  async upload({ name, version, platform, type }: Upload, source: Blob | string, signer: Blob | string | undefined, transfer: Parameters<typeof api.upload>[2]): Promise<Package> {
    const path = versionPath(name, version);
    const query = new URLSearchParams({ type, platform: platform || 'any' });
    if (typeof source === 'string') query.set('url', source);
    if (signer instanceof Blob) query.set('signature', base64(new Uint8Array(await signer.arrayBuffer())));
    const stored = await api.upload<Package>(`${path}?${query}`, typeof source === 'string' ? new Blob() : source, transfer);
    if (typeof signer === 'string' && stored.blake2b) {
      await api.write('PUT', `${path}/signature`, { platform: platform || 'any', signature: await sign(signer, stored.blake2b, `${name} ${version}`) });
    }
    return stored;
  },
};

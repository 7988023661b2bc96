// Client for /packages. Packages are rolled out as assignments of "package/NAME".
import { api } from './api';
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
  async upload({ name, version, platform, type }: Upload, file: Blob, signature: Blob | undefined, transfer: Parameters<typeof api.upload>[2]): Promise<void> {
    const query = new URLSearchParams({ type, platform: platform || 'any' });
    if (signature) query.set('signature', base64(new Uint8Array(await signature.arrayBuffer())));
    await api.upload(`${versionPath(name, version)}?${query}`, file, transfer);
  },
};

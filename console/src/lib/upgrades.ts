// Client for upgrades of the host agent.
import { api } from './api';
import type { Schema } from './openapi';

export type UpgradedHost = Schema['UpgradedHost'];
export type Upgrade = Schema['HostUpgrade'];

export type Binary = Schema['AgentBinary'] & { file: Blob };

const ELF_MACHINES: Record<number, string> = { 62: 'x86_64', 183: 'aarch64' };

/** Pairs each binary with its NAME.minisig, and reads its architecture and hash. */
export async function readBinaries(files: File[]): Promise<Binary[]> {
  const binaries = files.filter(({ name }) => !name.endsWith('.minisig'));
  if (binaries.length === 0) throw new Error('Choose a binary together with its .minisig file.');
  return Promise.all(binaries.map(async (file) => {
    const signature = files.find(({ name }) => name === `${file.name}.minisig`);
    if (!signature) throw new Error(`Choose ${file.name}.minisig as well.`);
    const content = new DataView(await file.arrayBuffer());
    const arch = content.byteLength >= 20 && content.getUint32(0) === 0x7f454c46 && ELF_MACHINES[content.getUint16(18, true)];
    if (!arch) throw new Error(`${file.name} is not a Linux binary for x86_64 or aarch64.`);
    if (!crypto.subtle) throw new Error('Browsers can hash files only over HTTPS. Use muster hosts upgrade instead.');
    const sha256 = [...new Uint8Array(await crypto.subtle.digest('SHA-256', content))].map((byte) => byte.toString(16).padStart(2, '0')).join('');
    return { file, arch, sha256, signature: await signature.text() };
  }));
}

export const upgrades = {
  list: async () => (await api.get<Schema['HostUpgradeList']>('/host-upgrades')).items,
  upload: ({ file, sha256 }: Binary, transfer: Parameters<typeof api.upload>[2]) => api.upload(`/agent-binaries/${sha256}`, file, transfer),
  async start(binaries: Binary[], options: { hosts: string[]; batch_size?: number; timeout_seconds?: number; dry_run?: boolean }): Promise<Upgrade> {
    return (await api.write<Upgrade>('POST', '/host-upgrades', { binaries: binaries.map(({ arch, sha256, signature }) => ({ arch, sha256, signature })), ...options })).value;
  },
  cancel: (id: number) => api.write('POST', `/host-upgrades/${id}/cancel`),
};

// Reading the files of an upgrade.
import { expect, test } from 'vitest';
import { readBinaries } from './upgrades';

const elf = (machine: number) => Uint8Array.from([0x7f, 0x45, 0x4c, 0x46, ...Array(14).fill(0), machine, 0]);

test('each binary gets its own signature, architecture and hash', async () => {
  const files = [new File(['for b'], 'b.minisig'), new File([elf(62)], 'a'), new File([elf(183)], 'b'), new File(['for a'], 'a.minisig')];
  expect(await readBinaries(files)).toMatchObject([
    { arch: 'x86_64', signature: 'for a', sha256: '2f881d0368b676e44fa9188fd979b877551d39b1e9db9770395cfef228f32350' },
    { arch: 'aarch64', signature: 'for b' },
  ]);
});

test('a missing signature and a file that is no binary are named', async () => {
  await expect(readBinaries([new File([elf(62)], 'muster')])).rejects.toThrow('muster.minisig');
  await expect(readBinaries([new File(['x'], 'a.tgz'), new File([''], 'a.tgz.minisig')])).rejects.toThrow('a.tgz is not a Linux binary');
});

/**
 * Creates empty qcow2 overlays (QEMU docs/interop/qcow2.txt, version 3) without `qemu-img`, because
 * starting a process costs 20 ms.
 */
import { writeFile } from "node:fs/promises";

const CLUSTER_BITS = 16;
export const CLUSTER = 1 << CLUSTER_BITS;
export const L2_ENTRIES = CLUSTER / 8;
/** Bytes of disk covered by one second-level table. */
export const L2_BYTES = CLUSTER * L2_ENTRIES;

/**
 * Contains a header, the refcount table, one refcount block and an empty first-level table: four
 * clusters.
 * @throws RangeError when the first-level table would exceed one cluster (disks above 4 TiB)
 */
export function emptyOverlay(sizeBytes: number): Buffer {
  const l1Size = Math.ceil(sizeBytes / L2_BYTES);
  if (l1Size * 8 > CLUSTER) throw new RangeError(`a disk of ${sizeBytes} bytes is too large`);
  // The command line gives QEMU the real files below, so these names are never used.
  const name = Buffer.from("rootfs");
  const format = Buffer.from("raw");
  const image = Buffer.alloc(3 * CLUSTER + l1Size * 8);
  image.write("QFI\xfb", 0, "latin1");
  image.writeUInt32BE(3, 4);
  const extensions = 104;
  const padded = (format.length + 7) & ~7;
  const nameAt = extensions + 8 + padded + 8;

  image.writeBigUInt64BE(BigInt(nameAt), 8);
  image.writeUInt32BE(name.length, 16);
  image.writeUInt32BE(CLUSTER_BITS, 20);
  image.writeBigUInt64BE(BigInt(sizeBytes), 24);
  image.writeUInt32BE(l1Size, 36);
  image.writeBigUInt64BE(BigInt(3 * CLUSTER), 40);
  image.writeBigUInt64BE(BigInt(CLUSTER), 48);
  image.writeUInt32BE(1, 56);
  image.writeUInt32BE(4, 96); // refcounts of 16 bits
  image.writeUInt32BE(104, 100);
  image.writeUInt32BE(0xe2792aca, extensions);
  image.writeUInt32BE(format.length, extensions + 4);
  image.set(format, extensions + 8);
  image.set(name, nameAt);
  image.writeBigUInt64BE(BigInt(2 * CLUSTER), CLUSTER);
  for (let cluster = 0; cluster < 4; cluster++) image.writeUInt16BE(1, 2 * CLUSTER + cluster * 2);
  return image;
}

export const writeOverlay = (path: string, sizeBytes: number): Promise<void> =>
  writeFile(path, emptyOverlay(sizeBytes), { mode: 0o600 });

/**
 * The file with the MACs of a layer's chunks, which native/host/open-shim/layer-macs.c reads. It has
 * the layer's write time in nanoseconds, the key, the layer's digest, and then the MACs.
 *
 * Whoever knows the key can make another chunk with the same MAC, and a QEMU that was taken over
 * may have kept its overlay open for writing. So the key is secret until the write time is noted,
 * and the MACs count only while the layer has that write time.
 */
import { open, type FileHandle } from "node:fs/promises";
import { CHUNK_HASH_BYTES, digestToHex, type Clock } from "../../domain/index.ts";
import { replaceFile } from "../../system/durable.ts";
import { readAt, readFooter } from "./layer-file.ts";

export const MAC_KEY_BYTES = 16;
const TIME_BYTES = 8;
const DIGEST_AT = TIME_BYTES + MAC_KEY_BYTES;
/** A write after this pause gets another time, on file systems with fine and with coarse times. */
const TICK_MS = { fine: 20, coarse: 2_000 };

export interface ChunkMacs {
  readonly key: Uint8Array;
  readonly macs: Uint8Array;
}

interface MacHeader {
  readonly writtenNs: bigint;
  readonly digest: string;
}

/** One file of a layer, which may have several copies on a node. */
interface LayerVersion {
  /** Names the file of MACs. Contains the salt, so that only the layer's readers find that file. */
  readonly name: string;
  readonly writtenNs: bigint;
}

async function withFile<T>(path: string, work: (file: FileHandle) => Promise<T>): Promise<T> {
  const file = await open(path, "r");
  return work(file).finally(() => file.close());
}

async function describeVersion(layer: FileHandle): Promise<LayerVersion> {
  const { ino, mtimeNs } = await layer.stat({ bigint: true });
  return { name: `${ino}-${(await readFooter(layer)).toString("hex")}`, writtenNs: mtimeNs };
}

export const readLayerVersion = (path: string): Promise<LayerVersion> =>
  withFile(path, describeVersion);

/** Like `readLayerVersion`, and resolves once every further write would change the version. */
export const settleLayerVersion = (path: string, clock: Clock): Promise<LayerVersion> =>
  withFile(path, async (layer) => {
    const version = await describeVersion(layer);
    await clock.sleep(version.writtenNs % 1_000_000_000n === 0n ? TICK_MS.coarse : TICK_MS.fine);
    // A write sets the time when it begins, and holds the inode's lock, for which chmod waits.
    await layer.chmod((await layer.stat()).mode);
    // A write through a mapping sets the time only if its page is clean.
    await layer.datasync();
    return version;
  });

/** Undefined if the file cannot be read. */
export const readMacHeader = (path: string): Promise<MacHeader | undefined> =>
  withFile(path, async (file) => {
    const header = await readAt(file, 0, DIGEST_AT + CHUNK_HASH_BYTES);
    const digest = `sha256:${header.toString("hex", DIGEST_AT)}`;
    return { writtenNs: header.readBigInt64LE(), digest };
  }).catch(() => undefined);

/** Flushed, because a file that has kept only its header would never be written again. */
export function writeMacFile(
  path: string,
  { writtenNs, digest, key, macs }: MacHeader & ChunkMacs,
  scratch: string,
): Promise<void> {
  const time = Buffer.alloc(TIME_BYTES);
  time.writeBigInt64LE(writtenNs);
  const bytes = Buffer.concat([time, key, Buffer.from(digestToHex(digest), "hex"), macs]);
  return replaceFile(path, bytes, { mode: 0o600, flush: "file", scratch });
}

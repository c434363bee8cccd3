/**
 * Paths within the chunk store's folder, which the daemon, its data channel thread and the disk
 * server share:
 *
 *   data/<2 hex>/<hash>   a chunk; its modification time is that of its last use
 *   incoming/             chunks that are being written
 *   images/<hex>/         an artifact's manifest, and the list of the chunks of its first start
 *   server/               the disk server's socket and log, and an entry for each VM that it serves
 */
import { chunkHash, type ChunkManifest } from "./chunk-manifest.ts";

/** The chunk store's folder within that of the artifacts. */
export const CHUNK_STORE_FOLDER = "chunks";
export const CHUNK_FOLDERS = {
  data: "data",
  incoming: "incoming",
  images: "images",
  server: "server",
} as const;

/** Enough for the reads that several guests have under way. */
export const MIN_CHUNK_CACHE_BYTES = 16 * 1024 * 1024;

/** A first start's list has at most 64 MiB of chunks. */
export const MAX_START_CHUNKS = 1_024;

const HEX = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));

/** The chunk's hash in hex. */
export const chunkName = (manifest: ChunkManifest, index: number): string =>
  chunkHash(manifest, index).reduce((name, byte) => name + (HEX[byte] ?? ""), "");

export const chunkPath = (dir: string, name: string): string =>
  `${dir}/${CHUNK_FOLDERS.data}/${name.slice(0, 2)}/${name}`;

export const digestToHex = (digest: string): string => digest.slice("sha256:".length);

export const imageFolder = (dir: string, digest: string): string =>
  `${dir}/${CHUNK_FOLDERS.images}/${digestToHex(digest)}`;

export const manifestPath = (dir: string, digest: string): string =>
  `${imageFolder(dir, digest)}/chunks.bin`;

/** Where the artifact store has the whole file, if this node holds it. */
export const wholeFilePath = (dir: string, digest: string): string =>
  `${dir.slice(0, -CHUNK_STORE_FOLDER.length)}sha256/${digestToHex(digest)}/rootfs.ext4`;

/** The inverse of `wholeFilePath`. Undefined for a file outside of the artifact store. */
export function parseWholeFilePath(path: string): { dir: string; digest: string } | undefined {
  const [, artifacts, hex] = /^(.*\/)sha256\/([0-9a-f]{64})\/rootfs\.ext4$/s.exec(path) ?? [];
  if (artifacts === undefined || hex === undefined) return undefined;
  return { dir: `${artifacts}${CHUNK_STORE_FOLDER}`, digest: `sha256:${hex}` };
}

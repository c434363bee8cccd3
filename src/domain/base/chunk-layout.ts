/**
 * Paths within the chunk store's folder, which the daemon, its threads and the disk server share:
 *
 *   packs/<pack>    chunks of the images that this node holds
 *   cache/<pack>    chunks of other images; the modification time is that of the last use
 *   index           finds a chunk in either folder by its hash
 *   held/<hex>      the manifest of an image that this node holds in packs
 *   images/<hex>/   the manifest of another image, and the list of the chunks of a first start
 *   layers/<key>    the state of conversions after a layer, as a manifest
 *   server/         the disk server's socket and log, and an entry for each VM that it serves
 */
import { chunkHash, type ChunkManifest } from "./chunk-manifest.ts";

/** The chunk store's folder within that of the artifacts. */
export const CHUNK_STORE_FOLDER = "chunks";
export const CHUNK_FOLDERS = {
  packs: "packs",
  cache: "cache",
  held: "held",
  images: "images",
  layers: "layers",
  server: "server",
} as const;

/** Enough for the reads that several guests have under way. */
export const MIN_CHUNK_CACHE_BYTES = 16 * 1024 * 1024;

/** A start list has at most 64 MiB of chunks. */
export const MAX_START_CHUNKS = 1_024;

const HEX = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));

/** The chunk's hash in hex. */
export const chunkName = (manifest: ChunkManifest, index: number): string =>
  chunkHash(manifest, index).reduce((name, byte) => name + (HEX[byte] ?? ""), "");

/** Lets any thread write packs, whose names no other writer uses. */
export interface PackTicket {
  /** The chunk store's folder. */
  readonly dir: string;
  readonly writer: number;
  readonly maxPackBytes: number;
  /** Chunks that the store keeps already are not written again. */
  readonly reuses?: boolean;
  /** In the cache: the image for which the chunks are fetched. */
  readonly digest?: string;
}

/** A file with an encoded chunk manifest, whose chunks the collector keeps. */
export interface ChunkRoot {
  readonly path: string;
  /** The digest of the image for which the chunks count. Blank if they count for none. */
  readonly owner: string;
  /** Of the file, to verify it. */
  readonly digest?: string;
  /** Nothing is lost with these chunks, so the collection continues if the file is unreadable. */
  readonly isOptional?: boolean;
}

/** A pack's number consists of its writer, which has 32 bits, and its place among that writer's. */
export const PACKS_PER_WRITER = 2 ** 16;
export const FIRST_CACHE_WRITER = 2 ** 31;

export const toPack = (writer: number, part: number): number => writer * PACKS_PER_WRITER + part;
export const toWriter = (pack: number): number => Math.floor(pack / PACKS_PER_WRITER);
export const isCachePack = (pack: number): boolean => toWriter(pack) >= FIRST_CACHE_WRITER;

export function packPath(dir: string, pack: number): string {
  const folder = isCachePack(pack) ? CHUNK_FOLDERS.cache : CHUNK_FOLDERS.packs;
  return `${dir}/${folder}/${pack.toString(16).padStart(12, "0")}`;
}

/** Undefined for the name of another file. */
export const parsePackName = (name: string): number | undefined =>
  /^[0-9a-f]{12}$/.test(name) ? Number.parseInt(name, 16) : undefined;

export const packIndexPath = (dir: string): string => `${dir}/index`;

export const digestToHex = (digest: string): string => digest.slice("sha256:".length);

export const imageFolder = (dir: string, digest: string): string =>
  `${dir}/${CHUNK_FOLDERS.images}/${digestToHex(digest)}`;

export const manifestPath = (dir: string, digest: string): string =>
  `${imageFolder(dir, digest)}/chunks.bin`;

/** While this file exists, the image is read from packs, even if its whole file is still there. */
export const heldManifestPath = (dir: string, digest: string): string =>
  `${dir}/${CHUNK_FOLDERS.held}/${digestToHex(digest)}`;

/** Names an artifact in the records of snapshots and VMs, also if it is no whole file here. */
export const wholeFilePath = (dir: string, digest: string): string =>
  `${dir.slice(0, -CHUNK_STORE_FOLDER.length)}sha256/${digestToHex(digest)}/rootfs.ext4`;

/** The inverse of `wholeFilePath`. Undefined for a file outside of the artifact store. */
export function parseWholeFilePath(path: string): { dir: string; digest: string } | undefined {
  const [, artifacts, hex] = /^(.*\/)sha256\/([0-9a-f]{64})\/rootfs\.ext4$/s.exec(path) ?? [];
  if (artifacts === undefined || hex === undefined) return undefined;
  return { dir: `${artifacts}${CHUNK_STORE_FOLDER}`, digest: `sha256:${hex}` };
}

/** Chunks of a whole file that are added to packs in one step: 256 MiB. */
export const PACKING_STEP_CHUNKS = 4_096;

/** The length of the keys that name an image's layers and its last part. */
export const PART_KEY_CHARACTERS = 32;

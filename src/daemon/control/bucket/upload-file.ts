/** Uploads a file as bucket packs, except for the chunks that a similar file in the bucket has. */
import {
  AppError,
  SCANNED_PER_TURN,
  chunkHash,
  findSimilarFiles,
  isAppError,
  listDataChunks,
  slices,
  slicesInTurns,
  type ChunkManifest,
  type Clock,
  type HashChunks,
  type TransferFile,
} from "../../../domain/index.ts";
import { Deflater, type Compressor } from "../../../gossip/index.ts";
import type { TransferDeps } from "../transfer/deps.ts";
import { fetchManifest, findMismatches } from "../transfer/fetch-file.ts";
import type { ChunkSource } from "../transfer/transfer-rpc.ts";
import type { BucketFiles, StoredFile } from "./bucket-files.ts";
import type { BucketKey, ObjectCipher } from "./bucket-key.ts";
import type { EncryptedBucket } from "./encrypted-bucket.ts";
import { CHUNK_ENCODINGS, FileTable, type Place } from "./file-table.ts";
import { DAMAGED, PACKS, type FileIndex } from "./layout.ts";

const PACK_BYTES = 16 * 1024 ** 2;
const READ_BYTES = 1024 ** 2;
/**
 * A pack is kept whole while any file names it. So a file takes over only packs of which it needs
 * this share, and this many bytes, which keeps a series of versions from having many small packs.
 */
const REUSED = { share: 1 / 3, bytes: 256 * 1024 } as const;

export interface LocalFile {
  readonly digest: string;
  /** The digests of files that the bucket may have, and that probably share many chunks. */
  readonly similar: readonly string[];
  manifest(): Promise<ChunkManifest>;
  /** Returns the chunks one after the other. Asked for at most 1 MiB. */
  read(indexes: readonly number[]): Promise<Uint8Array>;
}

/** Describes offered files for an upload. @param earlier those of the subject's last upload */
export const toLocalFiles = (
  source: ChunkSource,
  files: readonly TransferFile[],
  earlier: readonly TransferFile[] = [],
): LocalFile[] =>
  files.map((file) => ({
    digest: file.digest,
    similar: findSimilarFiles(file, files, earlier).map(({ digest }) => digest),
    manifest: () => fetchManifest(source, file),
    read: (indexes) => source.chunks(file.digest, indexes),
  }));

export interface UploadDeps extends Pick<TransferDeps, "paceUpload"> {
  readonly hashChunks: HashChunks;
  readonly bucket: EncryptedBucket;
  readonly files: BucketFiles;
  readonly compress: Compressor;
  readonly clock: Pick<Clock, "sleep">;
}

const hashKey = (manifest: ChunkManifest, index: number): string =>
  Buffer.from(chunkHash(manifest, index)).toString("latin1");

/** Fills one pack while the one before it is being sent. */
class BucketPackWriter {
  readonly packs: FileIndex["packs"] = [];
  readonly #bucket: EncryptedBucket;
  readonly #key: BucketKey;
  readonly #folder: string;
  #open: { pack: FileIndex["packs"][number]; cipher: ObjectCipher; parts: Buffer[] } | undefined;
  #sending: Promise<void> = Promise.resolve();

  constructor(bucket: EncryptedBucket, key: BucketKey, digest: string) {
    this.#bucket = bucket;
    this.#key = key;
    this.#folder = `${PACKS}${key.hide(digest)}/`;
  }

  newName = (): string => this.#folder + this.#bucket.randomName();

  async add({ bytes, deflated }: { bytes: Uint8Array; deflated: boolean }): Promise<Place> {
    if (this.#open === undefined) {
      const pack = { name: this.newName(), bytes: 0 };
      this.packs.push(pack);
      this.#open = { pack, cipher: this.#key.cipherFor(pack.name), parts: [] };
    }
    const { pack, cipher, parts } = this.#open;
    const encoding = CHUNK_ENCODINGS[deflated ? "deflated" : "plain"];
    const part = cipher.encrypt(Uint8Array.of(encoding), bytes);
    const place = { pack: this.packs.length - 1, start: pack.bytes, length: part.length };
    parts.push(part);
    pack.bytes += part.length;
    if (pack.bytes >= PACK_BYTES) await this.#send();
    return place;
  }

  async finish(): Promise<void> {
    await this.#send();
    await this.#sending;
  }

  async #send(): Promise<void> {
    await this.#sending;
    if (this.#open === undefined) return;
    this.#sending = this.#bucket.putRaw(this.#open.pack.name, Buffer.concat(this.#open.parts));
    this.#sending.catch(() => undefined);
    this.#open = undefined;
  }
}

async function loadSimilar({ files }: UploadDeps, digest: string) {
  if (!(await files.checkIntact(digest))) return undefined;
  return files.load(digest).catch((error: unknown) => {
    if (isAppError(error, "bucket_unavailable")) throw error;
    return undefined;
  });
}

/** Adds the packs of the similar file that are worth keeping, and notes their wanted chunks. */
async function reusePacks(
  { clock }: UploadDeps,
  { index, table }: StoredFile,
  wanted: ReadonlyMap<string, number>,
  into: { readonly packs: FileIndex["packs"]; readonly table: FileTable },
): Promise<void> {
  const byPack = index.packs.map((pack) => ({ pack, places: new Map<number, Place>() }));
  for await (const some of slicesInTurns(clock, listDataChunks(table.manifest), SCANNED_PER_TURN)) {
    for (const at of some) {
      const own = wanted.get(hashKey(table.manifest, at));
      const place = table.get(at);
      if (own !== undefined && into.table.get(own).length === 0)
        byPack[place.pack]?.places.set(own, place);
    }
  }
  for (const { pack, places } of byPack) {
    const bytes = [...places.values()].reduce((sum, { length }) => sum + length, 0);
    if (bytes < REUSED.bytes || bytes < pack.bytes * REUSED.share) continue;
    const position = into.packs.push(pack) - 1;
    for (const [own, { start, length }] of places) {
      into.table.set(own, { pack: position, start, length });
    }
  }
}

/**
 * Does nothing if the bucket has the file. The caller protects both digests from collection.
 * @throws AppError bucket_unavailable, chunk_mismatch; errors of the file; the signal's reason
 */
export async function uploadFile(
  deps: UploadDeps,
  file: LocalFile,
  signal: AbortSignal,
): Promise<void> {
  const { bucket, files, compress, clock } = deps;
  const { digest } = file;
  signal.throwIfAborted();
  if (await files.checkIntact(digest)) return;
  const name = files.indexName(digest);
  const isRepair = files.listing.has(name + DAMAGED);
  const manifest = await file.manifest();
  const table = new FileTable(manifest);
  const writer = new BucketPackWriter(bucket, await bucket.connect(), digest);

  /** By hash: the first chunk with these bytes. */
  const firsts = new Map<string, number>();
  const repeats: [index: number, first: number][] = [];
  for await (const some of slicesInTurns(clock, listDataChunks(manifest), SCANNED_PER_TURN)) {
    for (const index of some) {
      const key = hashKey(manifest, index);
      const first = firsts.get(key);
      if (first === undefined) firsts.set(key, index);
      else repeats.push([index, first]);
    }
  }
  // The damage may be in a pack that the two files share.
  for (const other of isRepair ? [] : file.similar) {
    const similar = await loadSimilar(deps, other);
    if (similar) await reusePacks(deps, similar, firsts, { packs: writer.packs, table });
  }

  const deflater = new Deflater(compress);
  const lacking = [...firsts.values()].filter((index) => table.get(index).length === 0);
  for (const indexes of slices(lacking, Math.ceil(READ_BYTES / manifest.chunkSizeBytes))) {
    signal.throwIfAborted();
    const bytes = await file.read(indexes);
    const [wrong] = await findMismatches(deps.hashChunks, manifest, indexes, bytes);
    if (wrong !== undefined)
      throw new AppError("chunk_mismatch", `chunk ${wrong} of ${digest} does not match its hash`);
    // Together, because each call waits for a thread.
    const deflating = indexes.map(async (index, n) => {
      const chunk = bytes.subarray(n * manifest.chunkSizeBytes, (n + 1) * manifest.chunkSizeBytes);
      return { index, chunk: await deflater.deflate(chunk) };
    });
    for (const { index, chunk } of await Promise.all(deflating)) {
      await deps.paceUpload("bucket", chunk.bytes.length);
      table.set(index, await writer.add(chunk));
    }
  }
  for (const [index, first] of repeats) table.set(index, table.get(first));

  const index: FileIndex = { format: 1, table: writer.newName(), packs: writer.packs };
  const encoded = table.encode();
  const length = Buffer.alloc(4);
  length.writeUInt32LE(encoded.length);
  const deflated = Buffer.concat([length, await compress.deflate(encoded)]);
  await Promise.all([writer.finish(), bucket.put(index.table, deflated)]);
  await bucket.putJson(name, index);
  files.listing.note(name, true);
  if (!isRepair) return;
  await bucket.remove(name + DAMAGED);
  files.listing.note(name + DAMAGED, false);
}

/** Finds files in the bucket by their digests, and reads their chunks. */
import {
  AppError,
  chunkLength,
  encodeChunkManifest,
  isAppError,
  type BucketChunks,
  type ChunkManifest,
  type HashChunks,
} from "../../../domain/index.ts";
import { inflateChunk, type Compressor } from "../../../gossip/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { ContentSource } from "../transfer/content-sources.ts";
import { findMismatches } from "../transfer/fetch-file.ts";
import { RESPONSE_BYTES } from "../transfer/transfer-rpc.ts";
import { damagedObject, forAll, type EncryptedBucket } from "./encrypted-bucket.ts";
import { CHUNK_ENCODINGS, FileTable, type BucketPackRead } from "./file-table.ts";
import { DAMAGED, FILES, fileIndexSchema, type FileIndex } from "./layout.ts";
import { Listing } from "./listing.ts";

/** Tables take 44 bytes for each chunk, so they are kept only while they are read. */
const TABLE_KEPT_MS = 30_000;
/** A table of 8 million chunks. */
const MAX_TABLE_BYTES = 352 * 1024 ** 2;

export interface StoredFile {
  readonly index: FileIndex;
  readonly table: FileTable;
}

export interface BucketFilesDeps extends NodeDeps<"clock" | "log"> {
  readonly bucket: EncryptedBucket;
  readonly compress: Compressor;
  readonly hashChunks: HashChunks;
}

const isLoss = (error: unknown): boolean =>
  isAppError(error, "artifact_corrupt") || isAppError(error, "artifact_source_missing");

const missing = (what: string): AppError =>
  new AppError("artifact_source_missing", `${what} is not in the bucket`);

export class BucketFiles implements BucketChunks {
  readonly listing: Listing;
  readonly #missListeners = new Set<() => void>();
  readonly #deps: BucketFilesDeps;
  readonly #open = new Map<string, { file: Promise<StoredFile>; timer: { cancel(): void } }>();

  constructor(deps: BucketFilesDeps) {
    this.#deps = deps;
    this.listing = new Listing(deps.bucket, FILES);
  }

  /** Reports that a file is wanted which another node may have uploaded since the last listing. */
  onMiss(listener: () => void): () => void {
    this.#missListeners.add(listener);
    return () => void this.#missListeners.delete(listener);
  }

  /** Call it only when the bucket has accepted the key, or to look the name up in the listing. */
  indexName = (digest: string): string => FILES + (this.#deps.bucket.key?.hide(digest) ?? "");

  has = (digest: string): boolean => {
    const isListed = this.listing.has(this.indexName(digest));
    if (!isListed) for (const listener of this.#missListeners) listener();
    return isListed;
  };

  /** Like "another node that is up has the file". */
  isAvailable = (digest: string): boolean =>
    this.#deps.bucket.isUp && this.has(digest) && this.isIntact(digest);

  /** Reports whether the file is listed, and no node has found it damaged. */
  isIntact(digest: string): boolean {
    const name = this.indexName(digest);
    return this.listing.has(name) && !this.listing.has(name + DAMAGED);
  }

  /** Like `isIntact`, by the bucket's present state. */
  async checkIntact(digest: string): Promise<boolean> {
    const { bucket } = this.#deps;
    await bucket.connect();
    const name = this.indexName(digest);
    const found = await bucket.list(name);
    for (const key of [name, name + DAMAGED]) this.listing.note(key, found.includes(key));
    return this.isIntact(digest);
  }

  /** Makes a holder upload the file again. Its intact chunks stay readable meanwhile. */
  async markDamaged(indexName: string): Promise<void> {
    if (this.listing.has(indexName + DAMAGED)) return;
    this.#deps.log.error("a file in the bucket is damaged or incomplete", { object: indexName });
    await this.#deps.bucket.putJson(indexName + DAMAGED, {});
    this.listing.note(indexName + DAMAGED, true);
  }

  manifest(digest: string): Promise<ChunkManifest> {
    return this.#withFile(digest, async ({ table }) => table.manifest);
  }

  read(digest: string, indexes: readonly number[]): Promise<Uint8Array[]> {
    return this.#withFile(digest, async (file) => {
      const { table } = file;
      const chunks = new Map<number, Uint8Array>();
      await forAll(table.planReads(indexes), (read) => this.#read(file, read, chunks));
      return indexes.map(
        (index) => chunks.get(index) ?? new Uint8Array(chunkLength(table.manifest, index)),
      );
    });
  }

  /** Lets one transfer read from the bucket as from a node. */
  openSource = (): ContentSource => {
    const encoded = new Map<string, Uint8Array>();
    return {
      id: "the bucket",
      findSize: async (digest) => (await this.manifest(digest)).sizeBytes,
      manifest: async (digest, offset) => {
        const bytes = encoded.get(digest) ?? encodeChunkManifest(await this.manifest(digest));
        encoded.set(digest, bytes);
        return bytes.subarray(offset, offset + RESPONSE_BYTES);
      },
      chunks: async (digest, indexes) => Buffer.concat(await this.read(digest, indexes)),
    };
  };

  /** @throws AppError artifact_source_missing, artifact_corrupt, bucket_unavailable */
  async load(digest: string): Promise<StoredFile> {
    const { bucket, compress } = this.#deps;
    await bucket.connect();
    const index = await bucket.getJson(this.indexName(digest), fileIndexSchema);
    const deflated = index && (await bucket.get(index.table));
    if (index === undefined || deflated === undefined) throw missing(digest);
    const length = Math.min(deflated.readUInt32LE(0), MAX_TABLE_BYTES);
    const { buffer, byteOffset } = await compress.inflate(deflated.subarray(4), length);
    return { index, table: FileTable.decode(Buffer.from(buffer, byteOffset, length), digest) };
  }

  /** Tries twice, because the file may have been uploaded again since its table was read. */
  async #withFile<T>(digest: string, work: (file: StoredFile) => Promise<T>): Promise<T> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await work(await this.#keep(digest));
      } catch (error) {
        this.#close(digest);
        if (!isLoss(error)) throw error;
        if (attempt === 1) continue;
        if (await this.checkIntact(digest)) await this.markDamaged(this.indexName(digest));
        throw error;
      }
    }
  }

  #keep(digest: string): Promise<StoredFile> {
    const known = this.#open.get(digest);
    known?.timer.cancel();
    const file = known?.file ?? this.load(digest);
    const timer = this.#deps.clock.after(TABLE_KEPT_MS, () => this.#close(digest));
    this.#open.set(digest, { file, timer });
    return file;
  }

  #close(digest: string): void {
    this.#open.get(digest)?.timer.cancel();
    this.#open.delete(digest);
  }

  async #read({ index, table }: StoredFile, read: BucketPackRead, into: Map<number, Uint8Array>) {
    const { bucket, compress } = this.#deps;
    const name = index.packs[read.pack]?.name ?? "";
    const bytes = await bucket.getRaw(name, read);
    if (bytes === undefined) throw missing(`the object ${name}`);
    const cipher = (await bucket.connect()).cipherFor(name);
    for (const at of read.indexes) {
      const { start, length } = table.get(at);
      const offset = start - read.start;
      const plain = cipher.decrypt(bytes.subarray(offset, offset + length));
      const chunk =
        plain?.[0] === CHUNK_ENCODINGS.deflated
          ? await inflateChunk(compress, plain.subarray(1), chunkLength(table.manifest, at))
          : plain?.subarray(1);
      if (chunk === undefined) throw damagedObject(name);
      into.set(at, chunk);
    }
    // In the file's order, in which only the last chunk may be short.
    const indexes = [...new Set(read.indexes)].sort((a, b) => a - b);
    const all = Buffer.concat(indexes.map((at) => into.get(at) ?? new Uint8Array()));
    if ((await findMismatches(this.#deps.hashChunks, table.manifest, indexes, all)).length > 0)
      throw damagedObject(name);
  }
}

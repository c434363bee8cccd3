/** The bucket's code over objects in memory, with a clock that tests set. */
import { hash, randomBytes, randomUUID } from "node:crypto";
import { BucketFiles } from "../../src/daemon/control/bucket/bucket-files.ts";
import { BucketKey } from "../../src/daemon/control/bucket/bucket-key.ts";
import { Collector } from "../../src/daemon/control/bucket/collector.ts";
import { EncryptedBucket } from "../../src/daemon/control/bucket/encrypted-bucket.ts";
import { Entries } from "../../src/daemon/control/bucket/entries.ts";
import type { BucketEntry } from "../../src/daemon/control/bucket/layout.ts";
import type { ObjectStore } from "../../src/daemon/control/bucket/object-store.ts";
import type { LocalFile } from "../../src/daemon/control/bucket/upload-file.ts";
import { hashChunks } from "../../src/system/bulk/file-manifest.ts";
import { CHUNK_SIZE_BYTES, encodeChunkManifest } from "../../src/domain/index.ts";
import { zlibCompressor } from "../../src/gossip/index.ts";
import { realClock } from "./real-clock.ts";
import { createManifest, recordedLog } from "./storage.ts";

export const GRACE_MS = 7 * 24 * 3_600_000;
const random = { bytes: (length: number) => randomBytes(length), uuid: () => randomUUID() };

export function localFile(bytes: Uint8Array, similar?: LocalFile): LocalFile {
  const manifest = createManifest(bytes);
  return {
    digest: `sha256:${hash("sha256", encodeChunkManifest(manifest))}`,
    similar: [similar?.digest ?? []].flat(),
    manifest: async () => manifest,
    read: async (indexes) =>
      Buffer.concat(
        indexes.map((at) => bytes.subarray(at * CHUNK_SIZE_BYTES, (at + 1) * CHUNK_SIZE_BYTES)),
      ),
  };
}

export class MemoryBucket {
  readonly objects = new Map<string, Uint8Array>();
  readonly requests: string[] = [];
  /** What uploads have taken of `upload_limit`. */
  pacedBytes = 0;
  readonly #secret = randomBytes(32);
  /** Runs before each request, which it may delay or fail. */
  before: (request: string) => unknown = () => undefined;

  names = (folder: string): string[] =>
    [...this.objects.keys()].filter((name) => name.includes(`/${folder}`));

  /** Opens the bucket as a node of the cluster whose folder is named. */
  node(folder = "a", secret = this.#secret) {
    const key = new BucketKey(secret, random);
    const log = recordedLog();
    const time = { ms: 0 };
    const clock = { ...realClock, monotonic: () => time.ms };
    const bucket = new EncryptedBucket({
      open: async () => ({ store: this.#store, key }),
      random,
      log,
    });
    const base = {
      bucket,
      compress: zlibCompressor,
      hashChunks,
      clock,
      log,
      ownFolder: async () => folder,
    };
    const files = new BucketFiles(base);
    const entries = new Entries({
      ...base,
      files,
      paceUpload: async (_, bytes) => void (this.pacedBytes += bytes),
    });
    /** Subjects that the cluster has deleted. */
    const deleted = new Set<string>();
    const findUnused = async (own: readonly BucketEntry[]) =>
      new Map(own.filter(({ subject }) => deleted.has(subject)).map((one) => [one, GRACE_MS]));
    const collector = new Collector({ ...base, files, entries, findUnused, graceMs: GRACE_MS });
    return {
      bucket,
      files,
      entries,
      deleted,
      upload: (subject: string, file: LocalFile) =>
        entries.write(
          { kind: "image", subject, version: "" },
          [file],
          new AbortController().signal,
        ),
      /** Lets the time pass before each of the passes. */
      async collect(afterMs: number, passes = 1) {
        for (let pass = 0; pass < passes; pass++) {
          time.ms += afterMs;
          await collector.pass();
        }
      },
    };
  }

  async #request<T>(request: string, work: () => T): Promise<T> {
    this.requests.push(request);
    await this.before(request);
    return work();
  }

  readonly #store: ObjectStore = {
    put: (name, bytes) => this.#request(`put ${name}`, () => void this.objects.set(name, bytes)),
    get: (name, range) =>
      this.#request(`get ${name}`, () =>
        this.objects.get(name)?.subarray(range?.start, range && range.start + range.length),
      ),
    list: (prefix) =>
      this.#request(`list ${prefix}`, () =>
        [...this.objects.keys()].filter((name) => name.startsWith(prefix)).sort(),
      ),
    remove: (name) => this.#request(`remove ${name}`, () => void this.objects.delete(name)),
  };
}

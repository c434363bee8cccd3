/**
 * Keeps a file of MACs for each stored layer that is used on this node. These files are a cache,
 * which no other node gets: QEMU hashes every chunk that has no matching MAC.
 */
import { readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import {
  KeyedLock,
  noneIfMissing,
  noneIfNoFolder,
  type Clock,
  type Log,
  type Random,
  type ReadManifest,
  type StoredFile,
} from "../../domain/index.ts";
import { makeFolders } from "../../system/durable.ts";
import type { ContentChange, FileContentStore } from "../../storage/index.ts";
import { NOT_YET, RETRY, type WorkQueue } from "../../system/work/work-queue.ts";
import { stopAll, type WorkQueues } from "../../system/work/work-queues.ts";
import {
  MAC_KEY_BYTES,
  readLayerVersion,
  readMacHeader,
  settleLayerVersion,
  writeMacFile,
  type ChunkMacs,
} from "./mac-file.ts";

const CONCURRENT_WRITES = 8;
const COLLECTION_SETTLE_MS = 100;

/** What disks need of `LayerMacs`, which may be in another thread. */
export type DiskMacs = Pick<LayerMacs, "dir" | "request">;

interface LayerMacsDeps {
  readonly content: FileContentStore;
  readonly readManifest: ReadManifest;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

interface MacRequest {
  /** Usually links to the stored file, but another file system has a copy. */
  readonly paths: Set<string>;
  computed?: ChunkMacs | undefined;
}

export class LayerMacs {
  readonly dir: string;
  readonly #deps: LayerMacsDeps;
  /** By digest. */
  readonly #requests = new Map<string, MacRequest>();
  /** The layer's digest for each name in the folder. */
  readonly #digests = new Map<string, string>();
  /** By name, which a trimmed layer keeps under its new digest. */
  readonly #lock = new KeyedLock();
  #queues: Record<"hashing" | "writing" | "collection", WorkQueue> | undefined;
  #isLoaded = false;

  constructor(dataDir: string, deps: LayerMacsDeps) {
    this.dir = join(dataDir, "layer-macs");
    this.#deps = deps;
  }

  /** @returns the function that stops the work */
  async start(queues: WorkQueues): Promise<() => Promise<void>> {
    // A VM gets its right to the folder when it starts. On a full disk, each write tries again.
    await makeFolders(this.dir, 0o700).catch(() => undefined);
    this.#queues = {
      hashing: queues.start({
        name: "layer-mac-hashing",
        retry: RETRY.rebuild,
        run: (digest, signal) =>
          this.#attempt(digest, (request) => this.#hash(digest, request, signal)),
      }),
      // A layer that was just sealed does not wait while a large layer is hashed.
      writing: queues.start({
        name: "layer-mac-writing",
        concurrency: CONCURRENT_WRITES,
        retry: RETRY.rebuild,
        run: (digest) => this.#attempt(digest, (request) => this.#write(digest, request)),
      }),
      collection: queues.start({
        name: "layer-mac-collection",
        retry: RETRY.bulk,
        settleMs: COLLECTION_SETTLE_MS,
        watch: () => [this.#deps.content.watch((changes) => changes.forEach(this.#noteChange))],
        list: () => [""],
        run: () => this.#collect(),
      }),
    };
    const started = Object.values(this.#queues);
    return () => stopAll(started);
  }

  /**
   * Provides the layer's MACs in the background, unless they are current.
   * @param computed from the bytes that gave the digest, with a new key
   */
  request({ path, digest }: StoredFile, computed?: ChunkMacs): void {
    const request: MacRequest = this.#requests.get(digest) ?? { paths: new Set() };
    this.#requests.set(digest, request);
    request.paths.add(path);
    request.computed ??= computed;
    this.#queues?.[request.computed === undefined ? "hashing" : "writing"].add(digest);
  }

  readonly #noteChange = (change: ContentChange): void => {
    if ("inode" in change) {
      if (change.entries === 0 && this.#digests.size + this.#requests.size > 0)
        this.#queues?.collection.add();
    } else if (!change.isSuspect && [...this.#digests.values()].includes(change.digest)) {
      // A repair has changed the write time.
      const stored = this.#deps.content.find(change.digest);
      if (stored !== undefined) this.request(stored);
    }
  };

  /** A failure only makes reads slower, and full or failing disks have their own reports. */
  async #attempt(digest: string, work: (request: MacRequest) => Promise<void>) {
    const { content, log } = this.#deps;
    const [request, stored] = [this.#requests.get(digest), content.find(digest)];
    if (request === undefined || stored === undefined) return void this.#requests.delete(digest);
    // The store's link stays while sandboxes change their folders.
    request.paths.add(stored.path);
    return work(request).catch((err: unknown) => {
      log.debug("the MACs of a layer were not stored", { digest, err });
      return NOT_YET;
    });
  }

  /** Returns a path for each of the layer's files that has no current MACs. */
  async #listLacking(digest: string, { paths }: MacRequest): Promise<string[]> {
    const lacking = new Map<string, string>();
    const storedPath = this.#deps.content.find(digest)?.path;
    for (const path of paths) {
      const version = await readLayerVersion(path).catch(
        (error: unknown) => void noneIfMissing(error),
      );
      if (!version || (lacking.has(version.name) && path !== storedPath)) continue;
      const header = await readMacHeader(join(this.dir, version.name));
      if (header?.digest !== digest || header.writtenNs !== version.writtenNs)
        lacking.set(version.name, path);
    }
    return [...lacking.values()];
  }

  async #hash(digest: string, request: MacRequest, signal: AbortSignal): Promise<void> {
    const { content, readManifest, random } = this.#deps;
    if (request.computed !== undefined) return;
    const [path] = content.isSuspect(digest) ? [] : await this.#listLacking(digest, request);
    if (path !== undefined) {
      const key = random.bytes(MAC_KEY_BYTES);
      const { digest: found, macs } = await readManifest(path, { macKey: key, signal });
      if (found === digest && macs) return this.request({ path, digest }, { key, macs });
      // A trim takes its layer out of the store before it changes the file.
      if (content.find(digest) !== undefined) content.setSuspect(digest, true);
    }
    this.#requests.delete(digest);
  }

  async #write(digest: string, request: MacRequest): Promise<void> {
    const { clock, random } = this.#deps;
    const { computed } = request;
    if (computed === undefined) return;
    const paths = await this.#listLacking(digest, request);
    const versions = await Promise.all(paths.map((path) => settleLayerVersion(path, clock)));
    await makeFolders(this.dir, 0o700);
    for (const { name, writtenNs } of versions) {
      // No QEMU can guess this name, so the key is still secret after a failure.
      const scratch = join(this.dir, `${Buffer.from(random.bytes(16)).toString("hex")}.new`);
      await this.#lock.run(name, async () => {
        await writeMacFile(join(this.dir, name), { ...computed, digest, writtenNs }, scratch).catch(
          async (error: unknown) => {
            await rm(scratch, { force: true });
            throw error;
          },
        );
        this.#digests.set(name, digest);
      });
      // A published key must never get a later write time.
      request.computed = undefined;
    }
    this.#requests.delete(digest);
    if (this.#deps.content.find(digest) === undefined) this.#queues?.collection.add();
  }

  async #collect(): Promise<void> {
    const isGone = (digest = "") => this.#deps.content.find(digest) === undefined;
    if (!this.#isLoaded) await this.#load();
    // An open file would keep its space.
    for (const digest of [...this.#requests.keys()].filter(isGone))
      this.#queues?.hashing.abort(digest, new Error("the layer is gone"));
    for (const [name, digest] of this.#digests) {
      if (!isGone(digest)) continue;
      await this.#lock.run(name, async () => {
        if (!isGone(this.#digests.get(name))) return;
        await rm(join(this.dir, name), { force: true, recursive: true });
        this.#digests.delete(name);
      });
    }
  }

  /** Finds the files of earlier runs. What an interrupted write has left goes with its layer. */
  async #load(): Promise<void> {
    for (const name of await readdir(this.dir).catch(noneIfNoFolder)) {
      const header = await readMacHeader(join(this.dir, name));
      if (!this.#digests.has(name)) this.#digests.set(name, header?.digest ?? "");
    }
    this.#isLoaded = true;
  }
}

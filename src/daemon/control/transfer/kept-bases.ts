/** Finds base memory on this node by its digest, and keeps the bases that moves have brought. */
import { join } from "node:path";
import {
  CHUNK_SIZE_BYTES,
  KeyedLock,
  type ArtifactStore,
  type CheckpointFiles,
  type DriverSnapshot,
  type RuntimeDriver,
  type CheckpointFile,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { fetchFile, verifyFile, type FetchFileDeps } from "./fetch-file.ts";

/** A base stays this long after its last sandbox, because a drain is often followed by a return. */
const KEPT_MS = 60 * 60_000;

export interface BaseDeps extends NodeDeps<"log"> {
  readonly files: CheckpointFiles;
  readonly store: Pick<ArtifactStore, "findDigest" | "isSuspect">;
  readonly driver: Pick<RuntimeDriver, "moves">;
  readonly dir: string;
}

export class KeptBases {
  readonly #deps: BaseDeps;
  /** By digest, so that sandboxes that arrive together fetch their base once. */
  readonly #lock = new KeyedLock();

  constructor(deps: BaseDeps) {
    this.#deps = deps;
  }

  /**
   * Creates `path` as a link to an intact base on this node, or else fetches the base and keeps it.
   * @param replicas this node's snapshots that the sandbox may have begun with
   */
  async provide(
    transfer: FetchFileDeps,
    file: CheckpointFile,
    path: string,
    replicas: readonly DriverSnapshot[],
  ): Promise<void> {
    const { files, driver } = this.#deps;
    const { name, digest, size_bytes: sizeBytes } = file;
    const { signal } = transfer;
    const find = async (): Promise<void> => {
      if (await this.#link(file, path, replicas, signal)) return;
      await fetchFile(transfer, { name, digest, sizeBytes, path, isChanging: false }, undefined);
      await files.flush(path);
      await files.link(path, this.#path(digest));
    };
    await this.#lock.run(digest, find, { signal });
    // Shortens the resume.
    await driver.moves?.prepareBase?.(path);
  }

  async #link(
    file: CheckpointFile,
    to: string,
    replicas: readonly DriverSnapshot[],
    signal: AbortSignal,
  ): Promise<boolean> {
    const { files, store, driver } = this.#deps;
    const { digest } = file;
    const options = { chunkBytes: CHUNK_SIZE_BYTES, isConstant: true, signal };
    const linkIntact = async (path: string): Promise<boolean> => {
      if (!(await files.link(path, to))) return false;
      if (await verifyFile(this.#deps, { ...file, path }, options)) return true;
      await files.remove(to);
      return false;
    };
    if (await linkIntact(this.#path(digest))) return true;
    // Frees the name of a damaged base. Sandboxes and copies have links of their own.
    await files.remove(this.#path(digest));
    const stored = store.isSuspect(digest) ? undefined : store.findDigest(digest);
    if (stored !== undefined && (await linkIntact(stored.path))) return true;
    for (const replica of replicas) {
      const found = await driver.moves?.findBase?.(replica).catch(() => undefined);
      if (found?.digest === digest && (await files.link(found.path, to))) return true;
    }
    return false;
  }

  sweep = (): Promise<void> => this.#deps.files.removeUnlinked(this.#deps.dir, KEPT_MS);

  #path = (digest: string): string => join(this.#deps.dir, digest.slice("sha256:".length));
}

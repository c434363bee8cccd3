/** Finds base memory on this node by its digest, and keeps the bases that moves have brought. */
import { join } from "node:path";
import type {
  ArtifactStore,
  CheckpointFiles,
  DriverSnapshot,
  RuntimeDriver,
} from "../../../domain/index.ts";

/** A base stays this long after its last sandbox, because a drain is often followed by a return. */
const KEPT_MS = 60 * 60_000;

export interface BaseDeps {
  readonly files: CheckpointFiles;
  readonly store: Pick<ArtifactStore, "findDigest" | "isSuspect">;
  readonly driver: Pick<RuntimeDriver, "moves">;
  readonly dir: string;
}

export class KeptBases {
  readonly #deps: BaseDeps;

  constructor(deps: BaseDeps) {
    this.#deps = deps;
  }

  /**
   * Links the base to `to`, if this node has it.
   * @param replicas this node's snapshots that the sandbox may have begun with
   */
  async link(digest: string, to: string, replicas: readonly DriverSnapshot[]): Promise<boolean> {
    const { files, store, driver } = this.#deps;
    if (await files.link(this.#path(digest), to)) return true;
    const stored = store.isSuspect(digest) ? undefined : store.findDigest(digest);
    if (stored !== undefined && (await files.link(stored.path, to))) return true;
    for (const replica of replicas) {
      const found = await driver.moves?.findBase?.(replica).catch(() => undefined);
      if (found?.digest === digest && (await files.link(found.path, to))) return true;
    }
    return false;
  }

  /** @param path a verified file */
  async keep(digest: string, path: string): Promise<void> {
    await this.#deps.files.flush(path);
    await this.#deps.files.link(path, this.#path(digest));
  }

  sweep = (): Promise<void> => this.#deps.files.removeUnlinked(this.#deps.dir, KEPT_MS);

  #path = (digest: string): string => join(this.#deps.dir, digest.slice("sha256:".length));
}

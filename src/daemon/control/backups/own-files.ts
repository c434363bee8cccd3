/** Keeps the files of a backup's volumes or sandboxes in the scratch folder while it is read. */
import { rm } from "node:fs/promises";
import { isAppError, type AppError, type BundleFile } from "../../../domain/index.ts";
import { NOWHERE } from "../bundles/read.ts";
import { ScratchFiles } from "../bundles/scratch.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Reservation, Space } from "../disk/space.ts";
import type { OnOwnFile } from "./read-own-files.ts";
import { linkStored, type StoredCopyDeps } from "./stored-copies.ts";

/** A layer never changes, so its owners may share one file. */
type OwnFile = BundleFile & { readonly is_layer?: boolean | undefined };

export interface OwnFileDeps extends StoredCopyDeps, NodeDeps<"random" | "store"> {
  readonly space: Pick<Space, "reserve">;
}

interface Staged {
  readonly files: readonly OwnFile[];
  /** One for each file, because only one file is open at a time. */
  readonly scratches: ScratchFiles[];
  readonly paths: string[];
}

export class OwnFiles<Owner> {
  readonly #deps: OwnFileDeps;
  readonly #staged = new Map<Owner, Staged>();
  readonly #refusals = new Map<Owner, AppError>();
  #reservation: Reservation | undefined;
  #open: { readonly scratch: ScratchFiles; readonly paths: string[] } | undefined;

  constructor(deps: OwnFileDeps) {
    this.#deps = deps;
  }

  /**
   * Passes over files that do not fit, so that a restore on another node can take them.
   * @param assertWanted throws an AppError to pass over the files
   */
  async begin(
    owner: Owner,
    files: readonly OwnFile[],
    assertWanted: () => Promise<void>,
  ): Promise<OnOwnFile> {
    const { space, store, random } = this.#deps;
    try {
      await assertWanted();
      const bytes = files.reduce((sum, { stored_bytes }) => sum + stored_bytes, 0);
      this.#reservation = await space.reserve(bytes, "import");
    } catch (refusal) {
      if (!isAppError(refusal)) throw refusal;
      this.#refusals.set(owner, refusal);
      return async () => NOWHERE;
    }
    const staged: Staged = { files, scratches: [], paths: [] };
    this.#staged.set(owner, staged);
    return async (file, chunks) => {
      await this.#closeFile();
      const scratch = new ScratchFiles(store, random.uuid());
      staged.scratches.push(scratch);
      this.#open = { scratch, paths: staged.paths };
      const onBytes = (bytes: number) => this.#reservation?.wrote(bytes);
      // A sandbox's names have folders.
      return scratch.begin({ ...file, name: "own" }, chunks, onBytes);
    };
  }

  async #closeFile(): Promise<void> {
    const { scratch, paths } = this.#open ?? {};
    this.#open = undefined;
    paths?.push(...((await scratch?.finish()) ?? []).map(({ path }) => path));
  }

  /** Flushes and closes the most recent files. Call this before the next `begin`. */
  async finish(): Promise<void> {
    await this.#closeFile();
    this.#reservation?.release();
  }

  /**
   * Lets the work link or copy the owner's files, and removes them afterwards.
   * @throws why the files were passed over, and errors of the work
   */
  async use<T>(owner: Owner, work: (paths: readonly string[]) => Promise<T>): Promise<T> {
    const refusal = this.#refusals.get(owner);
    if (refusal !== undefined) throw refusal;
    const { files = [], paths = [], scratches = [] } = this.#staged.get(owner) ?? {};
    const toLink = (path: string) => `${path}.link`;
    try {
      const chosen = [];
      for (const [at, path] of paths.entries()) {
        const { digest = "", is_layer } = files[at] ?? {};
        const isLinked = is_layer === true && (await linkStored(this.#deps, digest, toLink(path)));
        if (is_layer === true && !isLinked) await this.#deps.content.add({ path, digest });
        chosen.push(isLinked ? toLink(path) : path);
      }
      return await work(chosen);
    } finally {
      for (const path of paths) await rm(toLink(path), { force: true });
      for (const scratch of scratches) await scratch.drop();
    }
  }

  /** Removes the files that were not put in place. */
  async drop(): Promise<void> {
    this.#reservation?.release();
    const all = [...this.#staged.values()].flatMap(({ scratches }) => scratches);
    // The last file may still be open, and a failing disk ends the loop early.
    for (const scratch of all.toReversed()) await scratch.drop();
  }
}

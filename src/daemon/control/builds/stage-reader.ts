/** Reads the files of other stages. Consecutive copies from one stage share a guest. */
import { BuildGuest, type GuestDeps } from "./build-guest.ts";
import {
  scanStage,
  type ScanDeps,
  type StageFiles,
  type StageSelection,
} from "./copy-from-stage.ts";
import { sha256, type StepResult } from "./step-cache.ts";

interface Source {
  make(): Promise<StepResult>;
}

interface OpenSource {
  readonly source: Source;
  readonly guest: BuildGuest;
  /** After a cache miss, the copy needs the same files as the lookup. */
  last?: { readonly key: string; readonly files: StageFiles };
}

export class StageReader {
  readonly #deps: GuestDeps & ScanDeps;
  #open: OpenSource | undefined;

  constructor(deps: GuestDeps & ScanDeps) {
    this.#deps = deps;
  }

  /** Starts no guest if a build has read these files from the same result before. */
  async digest(source: Source, selection: StageSelection): Promise<string> {
    const known = this.#deps.cache.findDigest(await this.#make(source), sha256(selection));
    return known ?? (await this.scan(source, selection)).digest;
  }

  /** The files can be copied until the next call of this reader. */
  async scan(source: Source, selection: StageSelection): Promise<StageFiles> {
    const result = await this.#make(source);
    const open = (this.#open ??= { source, guest: await BuildGuest.start(this.#deps, result) });
    const key = sha256(selection);
    if (open.last?.key === key) return open.last.files;
    const files = await scanStage(this.#deps, open.guest.access, selection);
    open.last = { key, files };
    await this.#deps.cache.addDigest(result, key, files.digest);
    return files;
  }

  async close(): Promise<void> {
    const open = this.#open;
    this.#open = undefined;
    await open?.guest.end();
  }

  async #make(source: Source): Promise<StepResult> {
    // The next stage's guests may need the memory.
    if (this.#open?.source !== source) await this.close();
    return source.make();
  }
}

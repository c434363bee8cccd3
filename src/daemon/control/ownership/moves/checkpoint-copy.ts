/** This node's copy of another node's checkpoint. Each update fetches only what has changed. */
import { join } from "node:path";
import type {
  Checkpoint,
  CheckpointFile,
  DriverSnapshot,
  SandboxFile,
} from "../../../../domain/index.ts";
import {
  allEnded,
  fetchFile,
  type FetchedFile,
  type FetchFileDeps,
} from "../../transfer/fetch-file.ts";
import type { KeptBases } from "../../transfer/kept-bases.ts";

export interface CopyDeps extends FetchFileDeps {
  readonly bases: KeptBases;
  /** Folder for the driver's files. */
  readonly dir: string;
  readonly imagePath: (volume: string) => string;
}

export class CheckpointCopy {
  readonly #deps: CopyDeps;
  /** The driver's files and the images of volumes, by name. */
  readonly #files = new Map<string, FetchedFile & Pick<CheckpointFile, "series">>();
  readonly #volumes = new Map<string, FetchedFile>();
  /** Paths by digest. */
  readonly #bases = new Map<string, string>();
  #count = 0;

  constructor(deps: CopyDeps) {
    this.#deps = deps;
  }

  /**
   * Flushes nothing.
   * @param options.isChanging a guest still writes to the volumes
   * @param options.replicas where a base may be found on this node
   * @returns the driver's files
   */
  async update(
    { files, volumes }: Checkpoint,
    options: { readonly isChanging: boolean; readonly replicas: readonly DriverSnapshot[] },
  ): Promise<Pick<SandboxFile, "name" | "path">[]> {
    const { isChanging, replicas } = options;
    this.#follow(files);
    const own = files.map(async (file) => {
      const path = await (file.is_base === true ? this.#base(file, replicas) : this.#file(file));
      return [{ name: file.name, path }];
    });
    const images = volumes.map(async ({ name, digest, size_bytes: sizeBytes }) => {
      const wanted = { name, digest, sizeBytes, path: this.#deps.imagePath(name), isChanging };
      this.#volumes.set(name, await fetchFile(this.#deps, wanted, this.#volumes.get(name)));
      return [];
    });
    return (await allEnded([...own, ...images])).flat();
  }

  flushFiles = (): Promise<void> => this.#flush(this.#files);
  flushVolumes = (): Promise<void> => this.#flush(this.#volumes);

  /** Leaves the images of the volumes, which are in their final places. */
  remove = (): Promise<void> => this.#deps.files.remove(this.#deps.dir);

  async #flush(fetched: ReadonlyMap<string, FetchedFile>): Promise<void> {
    await allEnded([...fetched.values()].map(({ path }) => this.#deps.files.flush(path)));
  }

  /** Lets a new file reuse the chunks of the largest file of its series that is gone. */
  #follow(files: readonly CheckpointFile[]): void {
    const left = [...this.#files]
      .filter(([name]) => !files.some((file) => file.name === name))
      .sort(([, a], [, b]) => b.manifest.sizeBytes - a.manifest.sizeBytes);
    for (const [name, earlier] of left) {
      this.#files.delete(name);
      const isNext = ({ name, series }: CheckpointFile): boolean =>
        series !== undefined && series === earlier.series && !this.#files.has(name);
      const next = files.find(isNext);
      if (next !== undefined) this.#files.set(next.name, earlier);
    }
  }

  #wanted({ name, digest, size_bytes: sizeBytes }: CheckpointFile) {
    const path = join(this.#deps.dir, String(this.#count++));
    return { name, digest, sizeBytes, path, isChanging: false };
  }

  async #file(file: CheckpointFile): Promise<string> {
    const fetched = await fetchFile(this.#deps, this.#wanted(file), this.#files.get(file.name));
    this.#files.set(file.name, { ...fetched, series: file.series });
    return fetched.path;
  }

  async #base(file: CheckpointFile, replicas: readonly DriverSnapshot[]): Promise<string> {
    const known = this.#bases.get(file.digest);
    if (known !== undefined) return known;
    const { path } = this.#wanted(file);
    await this.#deps.bases.provide(this.#deps, file, path, replicas);
    this.#bases.set(file.digest, path);
    return path;
  }
}

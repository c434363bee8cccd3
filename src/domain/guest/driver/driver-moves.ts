/** The part of a runtime driver that takes sandboxes from one host to another. */
import type { ComponentVersions } from "../compat/compat.ts";

/** A file of a sandbox. It means the same on every host. */
export interface SandboxFile {
  /** Relative path, by which the driver recognizes the file on the other host. */
  readonly name: string;
  readonly path: string;
  /** Content shifts between two exports only by multiples of this. Default: the swarm's chunks. */
  readonly chunkBytes?: number;
  /** The file is named after its content. Its next version has another name, and this series. */
  readonly series?: string;
  /** Many sandboxes share the file, so the other host may have it already. */
  readonly isFullMemory?: boolean;
  /** The sandboxes of one template share the file. */
  readonly isOfTemplate?: boolean;
  /** Present for a sealed layer, which has its own hashes and need not be read to be offered. */
  readonly digest?: string;
}

export interface ExportOptions {
  readonly signal?: AbortSignal | undefined;
  /** Further exports of the running sandbox follow, which share this export's unchanged memory. */
  readonly isRepeated?: boolean;
}

export interface SandboxExport {
  /** None of them changes until `release`, or until the sandbox runs again. */
  readonly files: readonly SandboxFile[];
  /** By the path of each volume that a running guest writes to: its copy as of the same moment. */
  readonly images?: ReadonlyMap<string, string>;
  /** What its memory needs to resume. Absent if only its disk is left. */
  readonly versions?: ComponentVersions;
  /** Digest of the artifact below its disk, which the other host must have. */
  readonly rootfsDigest: string;
  /** Removes the files that were made for this export. */
  release(): Promise<void>;
}

/** As `DriverVolume`, whose file imports this one. */
interface MountedImage {
  readonly name: string;
  readonly path: string;
  readonly mountPath: string;
  readonly readOnly: boolean;
}

export interface DriverMoves {
  /**
   * Copies the state of a running sandbox, which runs on. The copy cannot be imported: it lets the
   * other host fetch in advance most of what `export` will list after a pause.
   * @throws AppError as `snapshotSandbox`
   */
  preview(sandboxId: string, options: ExportOptions): Promise<SandboxExport>;
  /**
   * Like `preview`, but the copy can be imported as a paused sandbox.
   * @throws AppError as `snapshotSandbox`
   */
  checkpoint(sandboxId: string, options: ExportOptions): Promise<SandboxExport>;
  /**
   * Lists the files of a paused or stopped sandbox, without its volumes.
   * @throws AppError sandbox_not_found, sandbox_unavailable
   */
  export(sandboxId: string, options?: ExportOptions): Promise<SandboxExport>;
  /** Finds the full memory that sandboxes of a snapshot of this host have. */
  findFullMemory?(snapshot: {
    readonly dir: string;
  }): Promise<{ readonly path: string; readonly digest: string }>;
  /** Checks a full memory in advance, so that the `resume` of an imported sandbox need not. */
  prepareFullMemory?(path: string): Promise<void>;
  /**
   * Makes another host's export a paused or stopped sandbox of this host. The files are linked, and
   * must not change afterwards. On failure nothing is left.
   * @param options.withoutMemory takes only the disk and the log, as those of a stopped sandbox
   * @throws AppError sandbox_already_exists, restore_failed
   */
  import(
    sandboxId: string,
    files: readonly Pick<SandboxFile, "name" | "path">[],
    options?: { readonly withoutMemory: boolean },
  ): Promise<void>;
  /** As `RuntimeDriver.tryLoad`, for the saved memory of an imported sandbox. */
  tryLoad?(sandboxId: string): Promise<void>;
  /**
   * Makes an imported or a stopped sandbox survive a power cut. May run beside a `resume` until
   * `beforeRun`.
   */
  flush(sandboxId: string): Promise<void>;
  /**
   * Ends the sandbox's process, if it has one, and gives its files to a paused or stopped sandbox
   * with another id and these volumes. May be repeated.
   */
  rename(sandboxId: string, to: string, volumes: readonly MountedImage[]): Promise<void>;
}

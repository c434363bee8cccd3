/** The port through which the disks of volumes and of their snapshots are stored. */
import type { StoredFile } from "../base/content-store.ts";
import type { ExportOptions, SandboxExport, SandboxFile } from "../guest/driver/driver-moves.ts";

/**
 * An image's path names its raw file, which exists until the image has layers. The folder of the
 * layers has the same path with this suffix.
 */
export const LAYERS_SUFFIX = ".layers";

/**
 * Each change is one durable step. Work that needs a volume without a writer throws `volume_busy`.
 */
export interface VolumeImages {
  /** Creates an empty file system with that much free space. */
  make(path: string, bytes: number): Promise<void>;
  /** @throws Error when a file is unreadable or cut off, or there is no file system */
  check(path: string): Promise<void>;
  /** Makes an image large enough for that much free space. Does nothing if it is already. */
  grow(path: string, bytes: number): Promise<void>;
  /** Creates or replaces an image, which shares its layers with the original. */
  copy(from: string, to: string): Promise<void>;
  /** Like `copy`, for an original that is about to be removed. Reads and converts no data. */
  link(from: string, to: string): Promise<void>;
  remove(path: string): Promise<void>;
  /**
   * `flatBytes` is the part that is in a raw file, which the first copy converts into a layer.
   * @throws Error when the image cannot be examined
   */
  measure(path: string): Promise<Record<"sizeBytes" | "usedBytes" | "flatBytes", number>>;
  /** Lists files with the image's present content. One raw file has a blank name. */
  export(path: string, options: ExportOptions): Promise<Pick<SandboxExport, "files" | "release">>;
  /** Creates an image from the verified files of an export, which must not change afterwards. */
  import(
    path: string,
    files: readonly Pick<SandboxFile, "name" | "path" | "digest">[],
  ): Promise<void>;
  listLayers(path: string): readonly StoredFile[];
}

/** A guest's files as copies see them: by byte strings, and without the guest's own mounts. */
import {
  baseName,
  decodeFileName,
  encodeFileName,
  isAppError,
  joinPath,
  parentPath,
  type GuestAccess,
  type GuestFile,
  type SourceNode,
  type SourceTree,
} from "../../../domain/index.ts";

/** The guest mounts its own files over these paths of the image, as a container does. */
const MOUNTED = /^(?:(?:proc|sys|dev)(?:\/|$)|etc\/(?:hostname|hosts|resolv\.conf|machine-id)$)/;

export const isMounted = (path: string): boolean => MOUNTED.test(path);

export const toGuestPath = (path: string): string =>
  `/${decodeFileName(Buffer.from(path, "latin1"))}`;

export const fromGuestName = (name: string): string =>
  Buffer.from(encodeFileName(name)).toString("latin1");

/** Remembers what it has read, so the guest's files must not change while it is in use. */
export class GuestTree implements SourceTree {
  readonly #access: GuestAccess;
  readonly #folders = new Map<string, ReadonlyMap<string, GuestFile>>();
  readonly #files = new Map<string, GuestFile | undefined>();

  constructor(access: GuestAccess) {
    this.#access = access;
  }

  /** Does not follow a link. Undefined if the path does not exist. */
  async file(path: string): Promise<GuestFile | undefined> {
    const listed = path === "" ? undefined : this.#folders.get(parentPath(path));
    if (listed !== undefined) return listed.get(baseName(path));
    if (!this.#files.has(path)) {
      const file = await this.#access.stat(toGuestPath(path)).catch((error: unknown) => {
        if (isAppError(error, "file_not_found")) return undefined;
        throw error;
      });
      this.#files.set(path, file);
    }
    return this.#files.get(path);
  }

  async stat(path: string): Promise<SourceNode | undefined> {
    const file = await this.file(path);
    if (file === undefined) return undefined;
    if (file.target !== undefined) return { isFolder: false, target: fromGuestName(file.target) };
    return { isFolder: file.type === "folder" };
  }

  /** Lists a folder by name. */
  async list(folder: string): Promise<ReadonlyMap<string, GuestFile>> {
    const known = this.#folders.get(folder);
    if (known !== undefined) return known;
    const files = await this.#access.folders.list(toGuestPath(folder));
    const listed = new Map(files.map((file) => [fromGuestName(file.name), file]));
    this.#folders.set(folder, listed);
    return listed;
  }

  async names(folder: string): Promise<string[]> {
    const names = [...(await this.list(folder)).keys()];
    return names.filter((name) => !isMounted(joinPath(folder, name)));
  }
}

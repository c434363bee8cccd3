/**
 * The files of a build's context, without those that .dockerignore excludes. Paths are byte
 * strings, so that names which are not UTF-8 are copied too. Reading is synchronous, which is
 * several times faster for many small files.
 */
import { existsSync, lstatSync, readdirSync, readlinkSync } from "node:fs";
import { lstat, realpath } from "node:fs/promises";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import {
  AppError,
  findSources,
  fromByteString,
  IgnorePatterns,
  isPattern,
  joinPath,
  resolveLinks,
  toByteString,
  type IgnoreResult,
  type SourceMatch,
  type SourceTree,
} from "../../domain/core.ts";
import { readIgnoreFile } from "./build-files.ts";

export interface ContextFile {
  readonly kind: "file" | "directory" | "symlink";
  /** On this machine; see `toHostPath`. */
  readonly path: string;
  readonly mode: number;
  readonly sizeBytes: number;
  readonly linkName: string;
  /** NaN if the Dockerfile itself has the content. */
  readonly mtimeSeconds: number;
  /** Identifies a file that has several names. */
  readonly inode: string | undefined;
  /** Present if the Dockerfile itself has the content. */
  readonly content?: Buffer;
}

/** Names in an archive, in its order, and the files that get them. */
export type Tree = Map<string, ContextFile>;

export const toHostPath = (path: string): Buffer => Buffer.from(path, "latin1");

/** Entries between two turns of the event loop, in which Ctrl-C is noticed. */
const ENTRIES_PER_TURN = 2_000;

/**
 * Reads the patterns of `<Dockerfile>.dockerignore`, or of the context's .dockerignore.
 * @throws AppError invalid_request
 */
async function readIgnored(dir: string, dockerfile: string | undefined): Promise<IgnorePatterns> {
  const own = dockerfile === undefined ? [] : [`${dockerfile}.dockerignore`];
  for (const file of [...own, join(dir, ".dockerignore")]) {
    if (lstatSync(file, { throwIfNoEntry: false }) !== undefined)
      return (await readIgnoreFile(file)).patterns;
  }
  return new IgnorePatterns([]);
}

const NOTHING = new IgnorePatterns([]);

/** A set of patterns, and how it applies to one folder. */
interface Filter {
  readonly patterns: IgnorePatterns;
  /** The folder's path as the patterns name it. */
  readonly path: string;
  readonly result: IgnoreResult | undefined;
}

function filterAt(patterns: IgnorePatterns, bytes: string): Filter {
  const path = fromByteString(bytes);
  return { patterns, path, result: patterns.checkWhole(path) };
}

function filterChild({ patterns, path: folder, result }: Filter, name: string): Filter {
  const path = joinPath(folder, fromByteString(name));
  return { patterns, path, result: patterns.check(path, result?.matches) };
}

const isExcluded = ({ result }: Filter): boolean => result?.isIgnored === true;
const isWhollyExcluded = (filter: Filter): boolean =>
  isExcluded(filter) && !filter.patterns.mayIncludeBelow(filter.path);

/**
 * Yields what a folder contains, each folder before its content. An excluded folder appears only if
 * a `!` line includes something in it.
 */
function* walk(
  folder: string,
  prefix: string,
  filters: readonly Filter[],
): Generator<[string, ContextFile]> {
  for (const child of readNames(folder)) {
    const own = filters.map((filter) => filterChild(filter, child));
    const file = own.some(isWhollyExcluded) ? undefined : readFileInfo(`${folder}/${child}`);
    if (file === undefined) continue;
    const name = joinPath(prefix, child);
    let isPending = own.some(isExcluded);
    if (!isPending) yield [name, file];
    if (file.kind !== "directory") continue;
    for (const entry of walk(file.path, name, own)) {
      if (isPending) yield [name, file];
      isPending = false;
      yield entry;
    }
  }
}

/** Every access goes through this view, so no name, pattern or link reaches an ignored file. */
class VisibleFiles implements SourceTree {
  readonly #root: string;
  readonly #ignored: IgnorePatterns;

  constructor(root: string, ignored: IgnorePatterns) {
    this.#root = toByteString(root);
    this.#ignored = ignored;
  }

  file(path: string): ContextFile | undefined {
    const filter = filterAt(this.#ignored, path);
    if (isWhollyExcluded(filter)) return undefined;
    const file = readFileInfo(joinPath(this.#root, path));
    if (file === undefined || !isExcluded(filter)) return file;
    const hasContent = file.kind === "directory" && !walk(file.path, "", [filter]).next().done;
    return hasContent ? file : undefined;
  }

  async stat(path: string) {
    const file = this.file(path);
    if (file === undefined) return undefined;
    const target = file.kind === "symlink" ? file.linkName : undefined;
    return { isFolder: file.kind === "directory", target };
  }

  async names(folder: string): Promise<string[]> {
    return readNames(joinPath(this.#root, folder)).filter(
      (name) => this.file(joinPath(folder, name)) !== undefined,
    );
  }
}

export class ContextFiles {
  readonly #root: string;
  readonly #ignored: IgnorePatterns;
  readonly #visible: VisibleFiles;

  private constructor(root: string, ignored: IgnorePatterns) {
    this.#root = root;
    this.#ignored = ignored;
    this.#visible = new VisibleFiles(root, ignored);
  }

  /** @throws AppError invalid_request when the folder or its .dockerignore can't be read */
  static async open(dir: string, dockerfile: string | undefined): Promise<ContextFiles> {
    const root = await realpath(dir).catch((cause: unknown) => {
      throw new AppError("invalid_request", `the folder ${dir} cannot be read`, { cause });
    });
    if (!(await lstat(root)).isDirectory()) {
      throw new AppError("invalid_request", `${dir} is a file: give the folder with the files`);
    }
    return new ContextFiles(root, await readIgnored(root, dockerfile));
  }

  /**
   * Finds the files and folders that a source of COPY names. A pattern may match nothing.
   * @throws Error with the reason when a source without wildcards does not exist
   */
  async find(source: string, options: { readonly parents: boolean }): Promise<SourceMatch[]> {
    const bytes = toByteString(source);
    if (/^\.\.(\/|$)/.test(join(".", source))) {
      throw new Error(`${source} leads out of the folder that is built: ${this.#root}`);
    }
    const found = await findSources(this.#visible, bytes, options);
    if (found.length > 0 || isPattern(source)) return found;
    if ((await findSources(new VisibleFiles(this.#root, NOTHING), bytes, options)).length > 0) {
      throw new Error(`${source} is left out by .dockerignore`);
    }
    throw new Error(this.#describeMissing(source));
  }

  #describeMissing(source: string): string {
    const path = join(this.#root, source);
    const file = readFileInfo(toByteString(path));
    if (file?.kind === "symlink") {
      return `${source} is a link to ${fromByteString(file.linkName)}, which is not in ${this.#root}`;
    }
    return file === undefined && existsSync(path)
      ? `${source} is neither a file nor a folder of ${this.#root}`
      : `there is no ${source} in ${this.#root}`;
  }

  /** Reads a path that has no links among its folders. @throws Error if it has disappeared */
  read(real: string): ContextFile {
    const file = this.#visible.file(real);
    if (file !== undefined) return file;
    throw new Error(`${fromByteString(real)} has changed while it was read; try again`);
  }

  /** Reads a folder that a source names, through links. */
  async readFolder(path: string): Promise<ContextFile> {
    return this.read(await resolveLinks(this.#visible, path));
  }

  /**
   * Adds what is in a folder to a tree, under `prefix`.
   * @param excluded by the names in the tree
   */
  async addFolder(
    tree: Tree,
    real: string,
    { prefix, excluded }: { prefix: string; excluded: IgnorePatterns },
  ): Promise<void> {
    const filters = [filterAt(this.#ignored, real), filterAt(excluded, prefix)];
    let count = 0;
    for (const [name, file] of walk(this.read(real).path, prefix, filters)) {
      addFile(tree, name, file);
      if (++count % ENTRIES_PER_TURN === 0) await setImmediate();
    }
  }
}

/** A later source replaces an earlier one. Folders merge, and stay before their content. */
export function addFile(tree: Tree, name: string, file: ContextFile): void {
  if (file.kind !== "directory") tree.delete(name);
  tree.set(name, file);
}

const readNames = (folder: string): string[] => readdirSync(toHostPath(folder), "latin1").sort();

function readStats(path: string) {
  try {
    return lstatSync(toHostPath(path), { throwIfNoEntry: false });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOTDIR") return undefined;
    throw error;
  }
}

/** Undefined for a missing path, and for sockets, pipes and devices, which no build copies. */
function readFileInfo(path: string): ContextFile | undefined {
  const found = readStats(path);
  if (found === undefined) return undefined;
  const isLink = found.isSymbolicLink();
  const isFile = found.isFile();
  if (!isLink && !isFile && !found.isDirectory()) return undefined;
  return {
    kind: isFile ? "file" : isLink ? "symlink" : "directory",
    path,
    mode: isLink ? 0o777 : found.mode & 0o7777,
    sizeBytes: isFile ? found.size : 0,
    linkName: isLink ? readlinkSync(toHostPath(path), "latin1") : "",
    mtimeSeconds: Math.floor(found.mtimeMs / 1_000),
    inode: isFile && found.nlink > 1 ? readInode(path) : undefined,
  };
}

/** Some file systems have inode numbers that a float would round to those of other files. */
function readInode(path: string): string {
  const { dev, ino } = lstatSync(toHostPath(path), { bigint: true });
  return `${dev}:${ino}`;
}

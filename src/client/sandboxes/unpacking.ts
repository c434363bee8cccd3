/**
 * Unpacks a guest's archive on this machine. The guest chooses every byte, so nothing is written
 * through a link, and set-user-ID bits, devices and links that lead out of the folder are left out.
 * Names are byte strings.
 */
import { randomUUID } from "node:crypto";
import * as fs from "node:fs";
import { posix } from "node:path";
import { AppError, fromByteString, isAppError, toByteString } from "../../domain/core.ts";
import { readableName } from "../../formats/image-error.ts";
import { Dropped } from "../../formats/tar/dropped.ts";
import { LAYER_LIMITS } from "../../formats/tar/limits.ts";
import type { FileSink, TarEntry } from "../../formats/tar/tar-entry.ts";
import { TarReader } from "../../formats/tar/tar-reader.ts";

interface UnpackOptions {
  readonly isFolder: boolean;
  /** The target is a folder, in which what was packed gets this name. */
  readonly name?: string | undefined;
  readonly filter?: ((path: string) => boolean) | undefined;
  readonly maxBytes?: number | undefined;
  /**
   * Keeps what `docker cp` keeps: the modes and times of folders, and for root the modes without
   * the umask. A folder replaces a link of its name.
   */
  readonly likeDocker?: {
    /** Otherwise the target keeps its mode. */
    readonly isTargetNew: boolean;
    /** Only root can give files away. */
    readonly keepsOwners: boolean;
  };
}

type Attributes = Pick<TarEntry, "kind" | "mode" | "uid" | "gid" | "mtimeSeconds">;

const MAX_BYTES = 4 * 2 ** 30;
/** Each entry counts as a block, so that the limit also bounds the number of entries. */
const ENTRY_BYTES = 4_096;
/** For the names that are held in memory. */
const MAX_NAME_BYTES = 256 * 2 ** 20;

const PARALLEL_FLUSHES = 16;

const toPath = (path: string): Buffer => Buffer.from(path, "latin1");
const splitPath = (path: string) => path.split("/").filter((part) => part !== "" && part !== ".");
const findFile = (path: string) => fs.lstatSync(toPath(path), { throwIfNoEntry: false });

const refusal = (name: string, why: string): AppError =>
  new AppError("file_failed", `${readableName(name)} was not downloaded: ${why}`);

/** Returns the parts after the first, which is the name of what was packed. */
function parseName(name: string): string[] {
  if (name.startsWith("/") || name.includes("\0") || name.split("/").includes(".."))
    throw refusal(name, "its name leads out of the folder");
  return splitPath(name.replace(/^[^/]*/, ""));
}

/** Allows `..` only at the start: after a name, which may be another link, it can lead anywhere. */
function staysInside(link: string, depth: number): boolean {
  const parts = splitPath(link);
  const climb = parts.slice(0, parts.lastIndexOf("..") + 1);
  return !link.startsWith("/") && climb.length <= depth && climb.every((part) => part === "..");
}

/** The file may be another user's, and its file system may lack owners or modes. */
function ignoreUnsupported(change: () => void): void {
  try {
    change();
  } catch (error) {
    const { code = "" } = error as NodeJS.ErrnoException;
    if (!["EPERM", "ENOTSUP", "EINVAL"].includes(code)) throw error;
  }
}

function setAttributes(
  path: Buffer,
  { kind, mode, uid, gid, mtimeSeconds }: Attributes,
  keepsOwner: boolean,
): void {
  const isRoot = process.geteuid?.() === 0;
  if (kind !== "file") ignoreUnsupported(() => fs.lutimesSync(path, mtimeSeconds, mtimeSeconds));
  if (kind === "directory") {
    // A folder's set-group-ID and sticky bits give no program any rights.
    const kept = isRoot ? mode & 0o3777 : fs.lstatSync(path).mode & (mode | 0o3000);
    ignoreUnsupported(() => fs.chmodSync(path, kept));
  } else if (kind === "file" && isRoot) ignoreUnsupported(() => fs.chmodSync(path, mode & 0o777));
  if (keepsOwner) ignoreUnsupported(() => fs.lchownSync(path, uid, gid));
}

class Unpacker {
  readonly dropped = new Dropped();
  readonly skipped: string[] = [];
  readonly #target: string;
  readonly #options: UnpackOptions;
  readonly #prefix: readonly string[];
  /** Known to be no links. They stay so, because no entry replaces a folder. */
  readonly #folders = new Set<string>();
  readonly #folderAttributes = new Map<string, Attributes>();
  readonly #files = new Set<string>();
  #bytes = 0;
  #nameBytes = 0;
  #temporary: Buffer | undefined;
  #descriptor: number | undefined;

  constructor(target: string, options: UnpackOptions) {
    this.#target = toByteString(target);
    this.#prefix = splitPath(toByteString(options.name ?? ""));
    this.#options = options;
  }

  entry(entry: TarEntry): FileSink | undefined {
    const { kind, name, linkName } = entry;
    const { isFolder } = this.#options;
    const parts = [...this.#prefix, ...parseName(name)];
    const isTarget = parts.length === 0;
    if (isTarget ? kind !== (isFolder ? "directory" : "file") : !isFolder)
      throw refusal(name, "its type has changed");
    if (!this.#isWanted(parts)) return undefined;
    const path = posix.join(this.#target, ...parts);
    this.#count(path, entry.sizeBytes);
    this.#makeFolders(parts.slice(0, -1));
    if (kind === "directory") this.#addFolder(path, parts, entry);
    else if (findFile(path)?.isDirectory()) throw refusal(path, "a folder has its name");
    else if (kind === "file") return this.#openFile(path, entry);
    else if (kind === "symlink" && staysInside(linkName, parts.length - this.#prefix.length - 1)) {
      fs.symlinkSync(toPath(linkName), this.#beginReplacement(path));
      this.#replace(path, entry);
    } else if (kind !== "hardlink" || !this.#link(path, linkName))
      this.skipped.push(fromByteString(parts.join("/")));
    return undefined;
  }

  /** Comes last, and for inner folders first, because a folder's mode may keep this user out. */
  finishFolders(): void {
    const folders = [...this.#folderAttributes].sort(([a], [b]) => b.length - a.length);
    for (const [path, attributes] of folders) this.#setAttributes(toPath(path), attributes);
  }

  /** The files and folders that have changed. */
  listChanged = (): string[] => [
    ...this.#files,
    ...this.#folders,
    ...(this.#options.isFolder ? [this.#target] : []),
    posix.dirname(this.#target),
  ];

  #setAttributes(path: Buffer, attributes: Attributes): void {
    const { likeDocker } = this.#options;
    if (likeDocker !== undefined) setAttributes(path, attributes, likeDocker.keepsOwners);
  }

  /** Removes the temporary file. */
  cleanUp(): void {
    if (this.#descriptor !== undefined) fs.closeSync(this.#descriptor);
    if (this.#temporary !== undefined) fs.rmSync(this.#temporary, { force: true });
    this.#descriptor = this.#temporary = undefined;
  }

  #isWanted(parts: readonly string[]): boolean {
    const { filter } = this.#options;
    return (
      !filter || parts.every((_, at) => filter(fromByteString(parts.slice(0, at + 1).join("/"))))
    );
  }

  #count(path: string, sizeBytes: number): void {
    const { maxBytes = MAX_BYTES } = this.#options;
    this.#bytes += Math.max(sizeBytes, ENTRY_BYTES);
    this.#nameBytes += path.length;
    if (this.#bytes > maxBytes)
      throw new AppError(
        "payload_too_large",
        `the download has more than ${maxBytes} bytes: raise maxBytes`,
      );
    if (this.#nameBytes > MAX_NAME_BYTES)
      throw new AppError(
        "payload_too_large",
        "the download has too many files: download its folders separately",
      );
  }

  #addFolder(
    path: string,
    parts: readonly string[],
    { kind, mode, uid, gid, mtimeSeconds }: TarEntry,
  ): void {
    const { likeDocker } = this.#options;
    if (likeDocker !== undefined && (parts.length > 0 || likeDocker.isTargetNew)) {
      if (parts.length > 0 && findFile(path)?.isSymbolicLink()) fs.unlinkSync(toPath(path));
      this.#folderAttributes.set(path, { kind, mode, uid, gid, mtimeSeconds });
    }
    this.#makeFolders(parts, mode);
  }

  /** @param mode of a folder that has an entry of its own, which is counted already */
  #makeFolders(parts: readonly string[], mode?: number): void {
    let path = this.#target;
    for (const part of parts) {
      path += `/${part}`;
      if (this.#folders.has(path)) continue;
      if (mode === undefined) this.#count(path, 0);
      const found = findFile(path);
      if (found === undefined) fs.mkdirSync(toPath(path), ((mode ?? 0o755) & 0o777) | 0o700);
      else if (!found.isDirectory()) throw refusal(path, "a file or link has the folder's name");
      this.#folders.add(path);
    }
  }

  /** A second name of a symbolic link would lead elsewhere, so only this archive's files get one. */
  #link(path: string, linkName: string): boolean {
    const source = posix.join(this.#target, ...this.#prefix, ...parseName(linkName));
    if (!this.#files.has(source) || findFile(source)?.isFile() !== true) return false;
    fs.linkSync(toPath(source), this.#beginReplacement(path));
    this.#replace(path);
    return true;
  }

  #openFile(path: string, entry: TarEntry): FileSink {
    const { mode, sizeBytes, mtimeSeconds } = entry;
    const descriptor = fs.openSync(this.#beginReplacement(path), "wx", mode & 0o777);
    this.#descriptor = descriptor;
    let position = 0;
    return {
      write(bytes) {
        for (let at = 0; at < bytes.length;)
          at += fs.writeSync(descriptor, bytes, at, bytes.length - at, position + at);
        position += bytes.length;
      },
      skip: (bytes) => void (position += bytes),
      end: () => {
        fs.ftruncateSync(descriptor, sizeBytes);
        fs.futimesSync(descriptor, mtimeSeconds, mtimeSeconds);
        this.#replace(path, entry);
        this.#files.add(path);
      },
    };
  }

  #beginReplacement(path: string): Buffer {
    return (this.#temporary = toPath(`${posix.dirname(path)}/.download-${randomUUID()}`));
  }

  /** A rename follows no link, and keeps the earlier file until the new file is whole. */
  #replace(path: string, attributes?: Attributes): void {
    const temporary = this.#temporary as Buffer;
    if (attributes) this.#setAttributes(temporary, attributes);
    fs.renameSync(temporary, toPath(path));
    this.cleanUp();
  }
}

/** The user may be unable to read a file, and some file systems flush no folders. */
const UNFLUSHABLE = ["EACCES", "EINVAL", "ENOENT"];

/** Several at once, so that the file system commits its journal once for all of them. */
async function flushAll(paths: string[]): Promise<void> {
  const flush = async (path: string) => {
    const file = await fs.promises.open(toPath(path), fs.constants.O_NONBLOCK);
    await file.sync().finally(() => file.close());
  };
  const flushRest = async () => {
    for (let path = paths.pop(); path !== undefined; path = paths.pop())
      await flush(path).catch((error: unknown) => {
        if (!UNFLUSHABLE.includes((error as NodeJS.ErrnoException).code ?? "")) throw error;
      });
  };
  await Promise.all(Array.from({ length: PARALLEL_FLUSHES }, flushRest));
}

/**
 * Resolves when the files are on the disk.
 * @param target the absolute path that the packed file or folder gets
 * @throws AppError file_failed, payload_too_large; errors of the file system
 */
export async function unpackDownload(
  archive: AsyncIterable<Uint8Array>,
  target: string,
  options: UnpackOptions,
): Promise<{ readonly skipped: string[] }> {
  fs.mkdirSync(options.isFolder ? target : posix.dirname(target), { recursive: true });
  const unpacker = new Unpacker(target, options);
  const reader = new TarReader(unpacker, LAYER_LIMITS);
  try {
    for await (const bytes of archive)
      reader.write(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length));
    reader.end();
    unpacker.finishFolders();
  } catch (cause) {
    if (!isAppError(cause, "image_refused")) throw cause;
    throw new AppError("file_failed", "the sandbox has sent a damaged archive", { cause });
  } finally {
    unpacker.cleanUp();
  }
  await flushAll(unpacker.listChanged());
  return { skipped: unpacker.skipped };
}

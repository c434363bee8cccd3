/**
 * Watches folders of a guest. Its agent passes on what the kernel reports (inotify(7)) for single
 * folders, by numbers; this side knows the folders' names and adds those that are made later.
 */
import { constants } from "node:os";
import { posix } from "node:path";
import {
  AppError,
  type FolderChange,
  type FolderWatch,
  type GuestFile,
} from "../../domain/index.ts";
import { readEntries } from "./entries.ts";
import { fileError } from "./errors.ts";
import { REQUEST, encode, splitFileName } from "./frames.ts";
import { workOn } from "./file-work.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { numberAt, type GuestStream } from "./guest-stream.ts";

const MASK = {
  written: 0x2,
  changed: 0x4,
  movedAway: 0x40,
  created: 0x80 | 0x100,
  removed: 0x200,
  isGone: 0x8000,
  overflow: 0x4000,
  isFolder: 0x40000000,
} as const;
const HEAD_BYTES = 16;
/** An upload has these names before it is whole (native/guest/replacement.h). */
const UPLOAD = { unnamed: /^#\d+$/, temporary: /^\.templatecenter-upload-[0-9a-f]{16}$/ };

/** Folders of one watch, and changes that may wait for its reader. */
const MAX_FOLDERS = 10_000;
const MAX_CHANGES = 10_000;
const MAX_DEPTH = 1_000;
/**
 * More than the guest's kernel keeps at once. The agent reads whole reports only, and would take a
 * smaller rest of its credit for the end.
 */
const WINDOW_BYTES = 8 * 1_048_576;

interface Report {
  readonly folder: number;
  readonly mask: number;
  /** The same in both reports of a rename, and otherwise 0. */
  readonly cookie: number;
  readonly name: string;
}

function* reportsIn(bytes: Buffer): Generator<Report> {
  for (let at = 0; at + HEAD_BYTES <= bytes.length;) {
    const end = at + HEAD_BYTES + bytes.readUInt32LE(at + 12);
    if (end > bytes.length) return;
    const [name] = splitFileName(bytes.subarray(at + HEAD_BYTES, end));
    const [mask, cookie] = [bytes.readUInt32LE(at + 4), bytes.readUInt32LE(at + 8)];
    yield { folder: bytes.readInt32LE(at), mask, cookie, name };
    at = end;
  }
}

function parseType(mask: number): FolderChange["type"] | undefined {
  if ((mask & MASK.created) !== 0) return "created";
  if ((mask & MASK.movedAway) !== 0) return "moved_away";
  if ((mask & MASK.removed) !== 0) return "removed";
  if ((mask & MASK.written) !== 0) return "written";
  return (mask & MASK.changed) === 0 ? undefined : "changed";
}

class AgentWatch implements FolderWatch {
  readonly #connection: AgentConnection;
  readonly #stream: GuestStream;
  readonly #root: string;
  readonly #isRecursive: boolean;
  readonly #failsOnLoss: boolean;
  /** Paths relative to the root, by the kernel's numbers. */
  readonly #folders = new Map<number, string>();
  readonly #waiting: FolderChange[] = [];
  /** The cookie of the latest rename of an upload over an existing file. */
  #replacement: number | undefined;
  #isOver = false;
  #failure: unknown;
  #wake: () => void = () => undefined;

  constructor(
    connection: AgentConnection,
    stream: GuestStream,
    options: {
      readonly root: string;
      readonly first: number;
      readonly isRecursive: boolean;
      readonly failsOnLoss: boolean;
    },
  ) {
    this.#connection = connection;
    this.#stream = stream;
    this.#root = options.root;
    this.#isRecursive = options.isRecursive;
    this.#failsOnLoss = options.failsOnLoss;
    this.#folders.set(options.first, "");
  }

  /** Begins to read. Resolves when all folders are watched. */
  async begin(): Promise<void> {
    if (this.#isRecursive) await this.#addAllIn("");
    void this.#read();
  }

  async *changes(): AsyncGenerator<FolderChange, void> {
    for (;;) {
      const next = this.#waiting.shift();
      if (next !== undefined) yield next;
      else if (this.#failure !== undefined) throw this.#failure as Error;
      else if (this.#isOver) return;
      else await new Promise<void>((resolve) => (this.#wake = resolve));
    }
  }

  close(): void {
    this.#isOver = true;
    this.#stream.drop();
    this.#wake();
  }

  #publish(change: FolderChange): void {
    if (this.#waiting.length < MAX_CHANGES) this.#waiting.push(change);
    else this.#noteLoss();
    this.#wake();
  }

  #noteLoss(): void {
    if (!this.#failsOnLoss) return;
    const text = `${this.#root} has changed faster than its watch was read: list it, and watch it again`;
    throw new AppError("too_many_requests", text);
  }

  async #read(): Promise<void> {
    const output = this.#stream.output(WINDOW_BYTES);
    try {
      while (!this.#isOver) {
        const next = await output.next();
        if (next.done === true) break;
        for (const report of reportsIn(next.value.bytes)) await this.#take(report);
      }
    } catch (error) {
      if (!this.#isOver) this.#failure = error;
    }
    this.close();
  }

  async #take({ folder, mask, cookie, name }: Report): Promise<void> {
    if ((mask & MASK.overflow) !== 0) this.#noteLoss();
    const parent = this.#folders.get(folder);
    if (parent === undefined) return;
    if ((mask & MASK.isGone) !== 0) {
      this.#folders.delete(folder);
      if (parent === "") this.close();
      return;
    }
    const type = parseType(mask);
    // The folder's own attributes are reported where it lies.
    if (type === undefined || name === "") return;
    // An upload appears as a write of its target, and the kernel reports that write last.
    if (UPLOAD.temporary.test(name)) {
      if (type === "moved_away") this.#replacement = cookie;
      return;
    }
    if (cookie === this.#replacement) return;
    if (UPLOAD.unnamed.test(name) && (type === "written" || type === "changed")) return;
    const path = posix.join(parent, name);
    this.#publish({ type, path });
    if (!this.#isRecursive || (mask & MASK.isFolder) === 0) return;
    if (type === "moved_away") this.#forget(path);
    else if (type === "created") {
      // Files may have been made in it before it was watched.
      await this.#add(path);
      for (const found of await this.#addAllIn(path)) this.#publish({ type, path: found });
    }
  }

  /** The kernel goes on watching a folder that was moved away. */
  #forget(path: string): void {
    for (const [number, at] of this.#folders) {
      if (at === path || at.startsWith(`${path}/`)) this.#folders.delete(number);
    }
  }

  async #add(path: string): Promise<void> {
    if (this.#folders.size >= MAX_FOLDERS) {
      throw new AppError("too_many_requests", `${this.#root} has too many folders to watch`);
    }
    const folder = encode(posix.join(this.#root, path));
    const response = await this.#stream.request(REQUEST.watch, folder);
    // It may be gone again.
    if (numberAt(response, 0) === 0) this.#folders.set(numberAt(response, 4), path);
  }

  /** Watches the folders below one. @returns the paths of everything in it */
  async #addAllIn(path: string): Promise<string[]> {
    const from = posix.join(this.#root, path);
    const { error, bytes } = await workOn(this.#connection, "l", from, { number: MAX_DEPTH });
    if (error !== 0) return [];
    const found = readEntries(bytes, path);
    const isFolder = ({ type, target }: GuestFile) => type === "folder" && target === undefined;
    for (const folder of found.filter(isFolder)) await this.#add(folder.path);
    return found.map((file) => file.path);
  }
}

const { EBADF, EMFILE, ENOSPC } = constants.errno;
const IS_FULL = new Set<number>([EBADF, EMFILE, ENOSPC]);

/** @throws AppError file_not_found, file_failed, too_many_requests */
export async function watchFolder(
  connection: AgentConnection,
  root: string,
  isRecursive: boolean,
  failsOnLoss = false,
): Promise<FolderWatch> {
  const stream = connection.open(REQUEST.watch, root);
  const response = await stream.started;
  const error = numberAt(response, 0);
  if (error !== 0) {
    stream.drop();
    // The guest's kernel has a limit for watches.
    if (!IS_FULL.has(error)) throw fileError(root, error);
    throw new AppError("too_many_requests", `the sandbox cannot watch ${root}: too many watches`);
  }
  const watch = new AgentWatch(connection, stream, {
    root,
    first: numberAt(response, 4),
    isRecursive,
    failsOnLoss,
  });
  try {
    await watch.begin();
  } catch (failure) {
    watch.close();
    throw failure;
  }
  return watch;
}

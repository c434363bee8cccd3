/** Writes the log of a sandbox's command to its folder. A full log drops its oldest part. */
import { constants } from "node:fs";
import { type FileHandle, appendFile, copyFile, link, open, rm, truncate } from "node:fs/promises";
import { join } from "node:path";
import {
  LOG_BYTES,
  type LogOrigin,
  type LogPart,
  type LogTail,
  toGapNotice,
  toLogNotice,
} from "../../domain/index.ts";
import { replaceFile, syncFile, syncFolder } from "../../system/durable.ts";
import { readSmallFile } from "../../system/files/small-reads.ts";
import {
  type StoredPart,
  findMarkAfter,
  listParts,
  marksName,
  partName,
  readCommandLog,
} from "./log-files.ts";

/** The parts are few, because a checkpoint has a limited number of files. */
const MAX_PARTS = 4;
/** A part ends with a whole line, unless the line is longer than this. */
const MAX_LINE_BYTES = 16_384;
const NEWLINE = 10;
/** Output within this time shares a mark. */
const MARK_MS = 10;
/** Has the difference between the log's positions and the guest's. */
const OFFSET_FILE = "command-offset";
/** Tells the next daemon the log's size. Each new VM writes the file again. */
const LIMIT_FILE = "command-limit";

const readNumber = async (path: string): Promise<number | undefined> =>
  Number(await readSmallFile(path).catch(() => 0)) || undefined;

/**
 * Replaces the file, which may be a link to that of the sandbox's earlier folder. With an offset
 * that a power cut has lost, new output would pass for output that the log already has.
 */
const writeOffset = (dir: string, offset: number): Promise<void> =>
  replaceFile(join(dir, OFFSET_FILE), String(offset), { mode: 0o600, flush: "file-and-folder" });

const sumBytes = (parts: readonly StoredPart[]): number =>
  parts.reduce((sum, { bytes, markBytes }) => sum + bytes + markBytes, 0);

/** A power cut can leave marks of lost bytes, and readers need the marks in order. */
async function dropLostMarks(dir: string, part: StoredPart): Promise<void> {
  const length = await findMarkAfter(dir, part, part.bytes);
  if (length < part.markBytes) await truncate(join(dir, marksName(part.start)), length);
  part.markBytes = length;
}

/** Appends the log of a guest that counts from 0 again to the log in the folder. */
export async function continueCommandLog(dir: string): Promise<void> {
  const log = await CommandLog.open(dir);
  await log.close();
  if (log.end > 0) await writeOffset(dir, log.end);
  else await rm(join(dir, OFFSET_FILE), { force: true });
}

/** Returns the position, as the guest counts, up to which the files have the guest's output. */
export async function readGuestPosition(dir: string): Promise<number> {
  const last = (await listParts(dir)).at(-1);
  if (last === undefined) return 0;
  // After the parts, because an offset is written before the output to which it applies.
  const offset = (await readNumber(join(dir, OFFSET_FILE))) ?? 0;
  return Math.max(0, last.start + last.bytes - offset);
}

interface Branch {
  /** The line between the output of the two guests. */
  readonly notice: string;
  readonly atMs: number;
  /** The log has the new guest's output up to this position already. */
  readonly guestPosition: number;
}

/**
 * Lets a guest from a snapshot continue the log in another folder, and leaves the original to the
 * guest that still writes it.
 */
export async function branchCommandLog(from: string, to: string, branch: Branch): Promise<void> {
  const parts = await listParts(from);
  const last = parts.at(-1);
  if (last === undefined) return;
  const listNames = ({ start }: StoredPart) => [partName(start), marksName(start)];
  // Only the last part still grows. It has no marks before its first byte.
  for (const name of last.markBytes > 0 ? listNames(last) : [partName(last.start)])
    await copyFile(join(from, name), join(to, name), constants.COPYFILE_FICLONE);
  // The first guest may have made the log drop a part meanwhile.
  const fixed = [...parts.slice(0, -1).flatMap(listNames), LIMIT_FILE];
  await Promise.allSettled(fixed.map((name) => link(join(from, name), join(to, name))));
  const log = await CommandLog.open(to);
  // The output may end within a line.
  const line = Buffer.from(`\n${toLogNotice(branch.notice)}`);
  await log.append(log.guestEnd, line, { source: "kernel", atMs: branch.atMs });
  await log.close();
  await Promise.all([writeOffset(to, log.end - branch.guestPosition), flushCommandLog(to)]);
}

/** Makes the log in the folder durable. A failing disk costs the log, as in `append`. */
export async function flushCommandLog(dir: string): Promise<void> {
  const parts = await listParts(dir);
  if (parts.length === 0) return;
  const names = parts.flatMap(({ start }) => [partName(start), marksName(start)]);
  // At once, so that the file system commits its journal once for all of them.
  await Promise.allSettled([
    ...names.map((name) => syncFile(join(dir, name), 0o600)),
    syncFolder(dir),
  ]);
}

export class CommandLog {
  /** The folder's descriptor, because a rollback renames the folder. */
  readonly #folder: FileHandle;
  readonly #listeners = new Set<(part: LogPart) => void>();
  #file: FileHandle | undefined;
  #parts: StoredPart[] = [];
  #maxBytes: number = LOG_BYTES.default;
  #endsLine = true;
  #lastMark: LogOrigin | undefined;
  #end = 0;
  #offset = 0;
  /** Output that the disk has refused since the last notice about such output. */
  #unwrittenBytes = 0;
  #writing: Promise<void> = Promise.resolve();
  #isClosed = false;
  /** Called with each change in the size of the files. */
  onGrowth: (bytes: number) => void = () => undefined;

  private constructor(folder: FileHandle) {
    this.#folder = folder;
  }

  static async open(dir: string): Promise<CommandLog> {
    const log = new CommandLog(await open(dir));
    [log.#parts, log.#maxBytes] = await Promise.all([
      listParts(dir),
      readNumber(join(dir, LIMIT_FILE)).then((bytes) => bytes ?? LOG_BYTES.default),
    ]);
    const last = log.#parts.at(-1);
    if (last === undefined) return log;
    try {
      log.#offset = (await readNumber(join(dir, OFFSET_FILE))) ?? 0;
      log.#file = await open(join(dir, partName(last.start)), "a", 0o600);
      log.#end = last.start + last.bytes;
      await dropLostMarks(dir, last).catch(() => undefined);
      return log;
    } catch (error) {
      await log.close();
      throw error;
    }
  }

  /** Position after everything that is written or being written. */
  get end(): number {
    return this.#end;
  }

  /** Resolves when everything up to `end` is written. */
  get written(): Promise<void> {
    return this.#writing;
  }

  /** `end`, as the guest counts. */
  get guestEnd(): number {
    return Math.max(0, this.#end - this.#offset);
  }

  /** Sets the size of the log's files, marks included. */
  limit(maxBytes: number): void {
    this.#maxBytes = maxBytes;
    // A power cut ends the VM, so the file needs no flush.
    const options = { mode: 0o600, flush: "none" } as const;
    void this.#enqueue(() => replaceFile(this.#path(LIMIT_FILE), String(maxBytes), options));
  }

  /** Resolves when the part is written. A full disk loses it, but not the sandbox. */
  append(guestPosition: number, bytes: Buffer, origin: LogOrigin): Promise<void> {
    const missing = guestPosition + this.#offset - this.#end;
    if (this.#end > 0 && missing > 0) {
      // The guest has dropped output while no daemon ran. Positions must still match the files.
      const notice = Buffer.from(toGapNotice(missing));
      const offset = (this.#offset = this.#end + notice.length - guestPosition);
      void this.#enqueue(() => writeOffset(this.#path(), offset));
      void this.#add(this.#end, notice, { ...origin, source: "kernel" });
    }
    const position = guestPosition + this.#offset;
    // The guest keeps only the last part of its log, and a new connection may repeat some of it.
    const known = Math.max(0, this.#end - position);
    if (known >= bytes.length) return Promise.resolve();
    return this.#add(position + known, bytes.subarray(known), origin);
  }

  #add(position: number, bytes: Buffer, origin: LogOrigin): Promise<void> {
    const part = { position, bytes, marks: [{ offset: 0, ...origin }] };
    this.#end = part.position + part.bytes.length;
    for (const listener of this.#listeners) listener(part);
    return this.#enqueue(() => this.#write(part, origin));
  }

  onPart(listener: (part: LogPart) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  async read(): Promise<LogTail> {
    await this.#writing;
    return readCommandLog(this.#path());
  }

  async close(): Promise<void> {
    await this.#enqueue(async () => {
      this.#isClosed = true;
      // A failing disk reports lost writes here. They cost the log, as in `append`.
      await Promise.allSettled([this.#file?.close(), this.#folder.close()]);
    });
  }

  #path(name = ""): string {
    return join(`/proc/self/fd/${this.#folder.fd}`, name);
  }

  #enqueue(work: () => Promise<void>): Promise<void> {
    this.#writing = this.#writing
      .then(() => (this.#isClosed ? undefined : work()))
      .catch(() => undefined);
    return this.#writing;
  }

  #measureRoom({ bytes, markBytes }: StoredPart): number {
    return Math.ceil(this.#maxBytes / MAX_PARTS) - bytes - markBytes;
  }

  async #write({ position, bytes }: LogPart, origin: LogOrigin): Promise<void> {
    const before = sumBytes(this.#parts);
    // A very small log skips the lines that it would drop at once.
    const excess = bytes.length - this.#maxBytes;
    let from = excess > 0 ? bytes.lastIndexOf(NEWLINE, excess - 1) + 1 : 0;
    try {
      while (from < bytes.length) {
        let part = this.#parts.at(-1);
        if (
          part === undefined ||
          from > 0 ||
          this.#measureRoom(part) <= (this.#endsLine ? 0 : -MAX_LINE_BYTES)
        )
          part = await this.#beginPart(position + from);
        const full = from + Math.max(0, this.#measureRoom(part) - 1);
        const to = bytes.indexOf(NEWLINE, full) + 1 || bytes.length;
        await this.#noteUnwritten(part, origin);
        const written = await this.#writeTo(part, bytes.subarray(from, to), origin);
        from += written;
        if (from < to) return;
        await this.#dropOldParts();
      }
    } finally {
      this.#unwrittenBytes += bytes.length - from;
      this.onGrowth(sumBytes(this.#parts) - before);
    }
  }

  async #noteUnwritten(part: StoredPart, { atMs }: LogOrigin): Promise<void> {
    if (this.#unwrittenBytes === 0) return;
    const notice = Buffer.from(toGapNotice(this.#unwrittenBytes));
    if ((await this.#writeTo(part, notice, { source: "kernel", atMs })) === notice.length)
      this.#unwrittenBytes = 0;
  }

  async #beginPart(start: number): Promise<StoredPart> {
    const [earlier, part] = [this.#file, { start, bytes: 0, markBytes: 0 }];
    this.#file = await open(this.#path(partName(start)), "a", 0o600);
    this.#parts.push(part);
    this.#lastMark = undefined;
    await earlier?.close();
    await this.#dropOldParts();
    return part;
  }

  /** @returns the bytes written, which are fewer on a full disk */
  async #writeTo(
    part: StoredPart,
    bytes: Uint8Array,
    { source, atMs }: LogOrigin,
  ): Promise<number> {
    if (this.#lastMark?.source !== source || Math.abs(atMs - this.#lastMark.atMs) >= MARK_MS) {
      // The line break comes first, to end a line that a full disk has cut off.
      const line = `\n${part.bytes} ${source} ${Math.round(atMs)};`;
      await appendFile(this.#path(marksName(part.start)), line, { mode: 0o600 });
      part.markBytes += line.length;
      this.#lastMark = { source, atMs };
    }
    const written = (await this.#file?.write(bytes))?.bytesWritten ?? 0;
    part.bytes += written;
    this.#endsLine = bytes.at(-1) === NEWLINE;
    return written;
  }

  async #dropOldParts(): Promise<void> {
    for (const { start } of this.#parts.slice(0, -1)) {
      if (this.#parts.length <= MAX_PARTS && sumBytes(this.#parts) <= this.#maxBytes) return;
      // The marks go last, because a reader takes bytes without marks for standard output.
      await rm(this.#path(partName(start)), { force: true });
      await rm(this.#path(marksName(start)), { force: true });
      this.#parts.shift();
    }
  }
}
